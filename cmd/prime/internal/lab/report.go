package lab

import (
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/scenario"
)

// fill adds the analysis of the trial's log to a report. The caller holds x.mu.
func (x *trial) fill(r *scenario.Report) error {
	shared, err := host.NewShared(x.cluster.Config)
	if err != nil {
		return err
	}
	r.Fill(&x.log, bound.SettingsOf(shared.CoreConfig(host.LocalOf(x.node, x.cluster.Config))))
	return nil
}
