package reconfig

import "github.com/primebft/prime/config"

// FirstEpoch is the epoch in which the stream of a replica's cluster began, by the changes that the replica knows.
// Applications keep what they have as long as it is the same. Who joins a running cluster does not know the changes
// before, and clusters begin with epoch 1.
func FirstEpoch(cfg config.Config, c *Chain) uint32 {
	running := cfg.Cluster.Epoch
	if c != nil {
		if anew := c.resetAt(); anew > 0 {
			return anew
		}
	}
	if cfg.Cluster.Reset != config.ResetForbidden { // enabled by hand: nothing from before it counts
		if c == nil || !c.allowsResets() {
			return running
		}
		first, _ := c.first() // only key rotations have followed
		return min(running, first)
	}
	if c != nil {
		if first, any := c.first(); c.joined || any && first < running {
			return 1 // the chain may begin at a cluster.toml of a later epoch
		}
	}
	if cfg.Cluster.Survivors != [32]byte{} || cfg.Cluster.BegunBy != [32]byte{} { // the epoch began with a state
		return 1
	}
	return running
}

// allowsResets reports whether the chain leads to an epoch that can be reset.
func (c *Chain) allowsResets() bool {
	all := c.After(0)
	return len(all) > 0 && all[len(all)-1].Change.Next.Reset != config.ResetForbidden
}

// Meant reports whether an update was meant to decide in this epoch or an earlier one, whether it does or not.
func (b *Ballot) Meant(payload []byte) bool {
	d, ok := parseDecision(payload)
	return ok && d.Epoch <= b.epoch
}

// Origin is the change by which survivors have begun an epoch; nil if the cluster has decided it, or nobody here knows.
func Origin(c *Chain, epoch uint32) *Document {
	if c == nil || epoch == 0 {
		return nil
	}
	if all := c.After(epoch - 1); len(all) > 0 && all[0].Change.Epoch == epoch && all[0].Change.Survivors != nil {
		return all[0]
	}
	return nil
}
