package replica

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/server/datadir"
)

// What an ephemeral replica does that has run before, in a cluster that may begin anew
// (docs/adr/0040-resets.md). It takes part in nothing, tells the others that it has forgotten their epoch,
// and hears who else has. The rule by which the next epoch begins is reconfig.Roll's.

// ErrReset is prime.ErrReset.
var ErrReset = errors.New("the cluster is being reset to an empty state")

// resets reports whether a replica's cluster can be reset.
func resets(cfg config.Config) bool { return cfg.Cluster.Reset != config.ResetForbidden }

// openRoll returns the list of replicas that are known to have lost the epoch; nil if the cluster cannot be reset.
func openRoll(cfg config.Config, dir *datadir.Dir) (*reconfig.Roll, error) {
	if !resets(cfg) {
		return nil, nil
	}
	operators, err := reconfig.ReadOperators(cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s, err := dir.MarkerSituation(cfg)
	if err != nil {
		return nil, err
	}
	roll, err := reconfig.NewRoll(cfg.Cluster, operators)
	if err == nil && s.Begun() {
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
