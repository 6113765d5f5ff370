package replica

import (
	"errors"
	"io/fs"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/dirlock"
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
	durable := cfg.Node.Storage.Mode == config.StorageDurable
	note(dirlock.CheckMarker(cfg.Dir, durable))
	note(o.checkControl(cfg))
	_, badOperators := reconfig.ReadOperators(cfg.Dir)
	if errors.Is(badOperators, fs.ErrNotExist) {
		badOperators = nil // a cluster may have none
	}
	note(badOperators)
	_, badLoss := readStateLoss(cfg.Dir)
	changes, badChain := reconfig.OpenChain(cfg.Dir)
	if loss, chain := note(badLoss), note(badChain); !loss || !chain || !note(node.CheckBuild(cfg)) {
		return faults
	}
	cfg, pending, err := adopt(cfg, changes)
	if !note(err) {
		return faults
	}
	if pending == nil && !resets(cfg) { // otherwise the start replaces the file
		note(cfg.CheckStarted())
	}
	note(o.checkProgram(cfg))
	cfg, _ = cfg.Safe()
	if !cfg.Speaks() { // the key that it will sign with is not certified yet
		return append(faults, node.CheckFiles(cfg)...)
	}
	if note(o.try(cfg)) && badOperators == nil {
		note(o.tryOverlay(cfg, installedOperators(cfg)))
	}
	return append(faults, node.CheckFiles(cfg)...)
}
