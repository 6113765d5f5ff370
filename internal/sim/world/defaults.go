package world

import (
	"crypto/ed25519"
	"math"
	"slices"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// useDefaults gives a plan the default configuration. Options.Disks and Options.Mixed plan the storage themselves.
func (p *plan) useDefaults(o *Options) {
	p.secure, p.auth, p.noReplicaUpdates = true, true, true
	if !o.Disks && !o.Mixed {
		p.disks, p.idealDisks = make([]diskPlan, len(p.replicas)), true
	}
}

// diskFaults reports whether replicas may restart, or wait for their disks.
func (p *plan) diskFaults() bool { return p.disks != nil && !p.idealDisks }

// clientKeys returns the public keys of all clients of a run, including those whose keys the adversary has.
func (w *world) clientKeys() (keys [][32]byte) {
	names := []wire.ClientID{kernel.ClientID(probeClient)}
	for _, s := range w.plan.work.submissions {
		for _, u := range s.updates {
			if !slices.Contains(names, u.Client) {
				names = append(names, u.Client)
			}
		}
	}
	for i := 0; w.plan.generated != nil && i <= math.MaxUint8; i++ {
		names = append(names, kernel.ClientID(attackerClient+i))
	}
	for _, name := range names {
		key := kernel.PrivateKey(string(name[:]), w.options.RealSignatures)
		if !slices.ContainsFunc(w.keys, func(k ed25519.PrivateKey) bool { return k.Equal(key) }) { // not a replica's
			keys = append(keys, [32]byte(key[ed25519.SeedSize:]))
		}
	}
	return keys
}

// isDefault reports whether the run has the default configuration.
func (w *world) isDefault() bool {
	ephemeral := slices.ContainsFunc(w.nodes, func(n *node) bool {
		return n.correct() && n.plan.crash == clock.Never && n.disk == nil
	})
	return driver.IsDefault(w.setup.Cluster, w.plan.disks != nil && !ephemeral)
}
