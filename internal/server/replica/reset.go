package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// What an ephemeral replica does that has run before, in a cluster that may begin anew
// (docs/adr/0040-resets.md). It takes part in nothing, tells the others that it has forgotten their epoch,
// and hears who else has. The rule by which the next epoch begins is reconfig.Roll's.

// ErrReset is prime.ErrReset.
var ErrReset = errors.New("the cluster is being reset to an empty state")

// resets reports whether a replica's cluster can be reset.
func resets(cfg config.Config) bool { return cfg.Cluster.Reset != config.ResetForbidden }

// openChain reads the changes that a replica knows. If reset was enabled by hand in a stopped cluster that had been
// reconfigured, the earlier changes lead to another configuration and no reset could follow them: they are set aside.
func openChain(cfg config.Config) (*reconfig.Chain, error) {
	chain, err := reconfig.OpenChain(cfg.Dir)
	if err != nil || !resets(cfg) {
		return chain, err
	}
	all := chain.After(0)
	if len(all) == 0 || all[len(all)-1].Change.Next.Reset != config.ResetForbidden {
		return chain, nil
	}
	if newest := all[len(all)-1].Change.Epoch; newest > cfg.Cluster.Epoch {
		return nil, fmt.Errorf("cannot enable reset: %s is of epoch %d, and the cluster has reached epoch %d; copy the "+
			"file from a replica that has that epoch, and set reset there", config.ClusterFile, cfg.Cluster.Epoch, newest)
	}
	if err := vfs.Remove(filepath.Join(cfg.Dir, config.StartedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return reconfig.SetChainAside(cfg.Dir)
}

// openRoll returns the list of replicas that are known to have lost the epoch; nil if the cluster cannot be reset.
func openRoll(cfg config.Config, folder *dirlock.Folder) (*reconfig.Roll, error) {
	if !resets(cfg) {
		return nil, nil
	}
	operators, err := reconfig.ReadOperators(cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	roll, err := reconfig.NewRoll(cfg.Cluster, operators)
	if err == nil && folder.Begun(cfg.Cluster.Epoch) {
		own := reconfig.Resign(cfg.Key, cfg.Cluster, cfg.Node.ID)
		roll.Hear(reconfig.Notice{Resigned: []reconfig.Resignation{own}})
	}
	return roll, err
}

// Reset implements operator.Resetter.
func (m member) Reset(epoch uint32, heard reconfig.Notice) (known reconfig.Notice, err error) {
	if m.replica.roll == nil {
		return heard, fmt.Errorf("r%d cannot reset the cluster: reset is forbidden in its %s", m.cfg.Node.ID,
			config.ClusterFile)
	}
	m.lifecycle.With(func(_ clock.Instant, l *membership.Member) { known, err = l.Hear(epoch, heard) })
	return known, err
}

// errReset is the error with which the replica ends so that it is opened again. Its directory records the epochs in
// which it must not sign again.
func (t *epochRuntime) errReset() error {
	return fmt.Errorf("%w; epoch %d has ended for this replica: restart it", ErrReset, t.cfg.Cluster.Epoch)
}
