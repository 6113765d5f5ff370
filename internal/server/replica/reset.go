package replica

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sys/errkind"
)

// What an ephemeral replica does that has run before, in a cluster that may begin anew
// (docs/adr/0040-resets.md). It takes part in nothing, tells the others that it has forgotten their epoch,
// and hears who else has. The rule by which the next epoch begins is reconfig.Roll's.

// resets reports whether a replica's cluster can be reset.
func resets(cfg config.Config) bool { return cfg.Cluster.Reset != config.ResetForbidden }

// configureResets adds the part of the membership machine's configuration that concerns resets, if they are allowed.
func (o *opening) configureResets(m *membership.Config, cfg config.Config) error {
	if !resets(cfg) {
		return nil
	}
	operators, err := reconfig.ReadOperators(cfg.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s, err := o.dir.MarkerSituation(cfg)
	if err != nil {
		return err
	}
	if s.Begun() {
		m.Resigns = cfg.Key
	}
	if m.Pledge, err = o.dir.Pledge(s.Epoch); err != nil {
		return err
	}
	m.StorePledge = func(p reconfig.Pledge) error {
		err := o.dir.SetPledge(s.Epoch, p)
		if err != nil {
			o.Log.Warn("cannot record a key rotation; the data directory must be writable and have free space", "error", err)
		}
		return err
	}
	m.Roll, err = reconfig.NewRoll(cfg.Cluster, operators)
	return err
}

// Reset implements operator.Resetter.
func (m member) Reset(epoch uint32, heard reconfig.Notice) (known reconfig.Notice, err error) {
	if !resets(m.cfg) {
		return heard, fmt.Errorf("r%d cannot reset the cluster: reset is forbidden in its %s", m.cfg.Node.ID,
			config.ClusterFile)
	}
	m.lifecycle.With(func(_ clock.Instant, l *membership.Member) { known, err = l.Hear(epoch, heard) })
	return known, err
}

// errReset is the error with which the replica ends so that it is opened again. Its directory records the epochs in
// which it must not sign again.
func (t *epochRuntime) errReset() error {
	return fmt.Errorf("%w; epoch %d has ended for this replica: restart it", errkind.ErrReset, t.cfg.Cluster.Epoch)
}
