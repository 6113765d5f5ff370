package node

import (
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/sys/build"
)

// CheckBuild returns an error if a replica may need a frozen core that this build leaves out. Call it before the data
// directory is locked or written. Later in a start, a checkpoint that cannot be read would count as lost state.
func CheckBuild(cfg config.Config) error {
	if !build.Minimal {
		return nil
	}
	if _, err := rules.Of(cfg.Cluster.Rules); err != nil {
		return &config.Problem{File: filepath.Join(cfg.Dir, config.ClusterFile), Field: "rules", What: err.Error()}
	}
	changes, err := reconfig.OpenChain(cfg.Dir)
	if err != nil {
		return err
	}
	for _, d := range changes.After(max(cfg.Cluster.Epoch, 1) - 1) {
		if err := CheckBuildFor(d); err != nil {
			return &config.Problem{File: cfg.Dir, What: err.Error()}
		}
	}
	return nil
}

// CheckBuildFor returns an error if this build cannot read the state with which the epoch of a change begins. After a
// forced reconfiguration, that is a checkpoint of the previous protocol version.
func CheckBuildFor(d *reconfig.Document) error {
	if s := d.Change.Survivors; s != nil {
		return rules.CanCarry(s.Form.Rules)
	}
	return nil
}
