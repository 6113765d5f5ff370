package replica

import (
	"errors"
	"io/fs"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/node"
)

// Check reads the files that Open reads, with the same functions, and returns one error for each fault. It leaves out
// the write-ahead log and checkpoints, takes no lock and opens no socket, so the replica may be running.
func Check(cfg config.Config, options Options) (faults []error) {
	o := newOpening(options)
	note := func(err error) bool {
		if err != nil {
			faults = append(faults, err)
		}
		return err == nil
	}
	dir, err := datadir.Read(cfg.Dir)
	if !note(err) {
		return faults
	}
	// The marker of an ephemeral run is accepted: that replica may be running, or may get a new key.
	if s, err := dir.MarkerSituation(cfg); note(err) && s.Marker == membership.DurableMarker {
		note(dir.MarkerError(s.Durable))
	}
	note(o.checkControl(cfg))
	_, badOperators := reconfig.ReadOperators(cfg.Dir)
	if errors.Is(badOperators, fs.ErrNotExist) {
		badOperators = nil // a cluster may have none
	}
	note(badOperators)
	if _, err := dir.Pledge(cfg.Cluster.Epoch); resets(cfg) {
		note(err)
	}
	_, badLoss := dir.Loss()
	_, badChain := dir.Chain()
	if loss, chain := note(badLoss), note(badChain); !loss || !chain || !note(node.CheckBuild(cfg)) {
		return faults
	}
	given := cfg.Cluster.Epoch
	cfg, err = dir.Adopt(cfg)
	if !note(err) {
		return faults
	}
	if cfg.Cluster.Epoch == given && !resets(cfg) { // otherwise the start replaces the file
		note(cfg.CheckStarted())
	}
	note(o.checkProgram(cfg))
	cfg, _ = cfg.Safe()
	if !cfg.Speaks() { // the key that it will sign with is not certified yet
		return append(faults, dir.CheckState(cfg)...)
	}
	if note(o.try(cfg)) && badOperators == nil {
		note(o.tryOverlay(cfg, installedOperators(cfg)))
	}
	return append(faults, dir.CheckState(cfg)...)
}
