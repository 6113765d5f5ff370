package main

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/state/snapshot"
)

// The newest protocol version of release 1.9.0, and the newest store version of its prime-etcd.
const downgradeRules, downgradeStore = 8, 2

// downgradeCmd is prime downgrade.
type downgradeCmd struct {
	Dir string `required:"" placeholder:"DIR" help:"Replica directory."`
}

// Help is shown below the flags.
func (*downgradeCmd) Help() string {
	return `Rewrites the checkpoints in the format of 1.9.0, which needs space for a copy of each.
Repeat it after an interruption.

Example:
  prime downgrade --dir /var/lib/prime/r2`
}

// Run converts the checkpoints.
func (c *downgradeCmd) Run(g *globals) error {
	cfg, err := config.Load(c.Dir)
	if err != nil {
		return usageError(err)
	}
	dir, err := datadir.Open(c.Dir)
	if err != nil {
		return err
	}
	converted, err := exportCheckpoints(dir, cfg)
	if err := errors.Join(err, dir.Close()); err != nil {
		return fmt.Errorf("cannot downgrade %s: %w", c.Dir, err)
	}
	_, err = fmt.Fprintf(g.out, "release 1.9.0 can now run this replica; checkpoints converted: %d\n", converted)
	return err
}

// exportCheckpoints checks the newest configuration that a locked directory knows, and converts its checkpoints.
func exportCheckpoints(dir *datadir.Dir, cfg config.Config) (int, error) {
	chain, err := dir.Chain()
	if err != nil {
		return 0, err
	}
	rules, version := cfg.Cluster.Rules, cfg.Cluster.ApplicationVersion
	for _, d := range chain.After(cfg.Cluster.Epoch) {
		rules, version = max(rules, d.Change.Next.Rules), max(version, d.Change.Next.ApplicationVersion)
	}
	if rules > downgradeRules {
		return 0, fmt.Errorf("its cluster has rules = %d, and release 1.9.0 supports at most %d; keep this release",
			rules, downgradeRules)
	}
	if cfg.Node.App.Kind == config.AppEtcd && version > downgradeStore {
		return 0, fmt.Errorf("its cluster has store version %d, and release 1.9.0 supports at most %d; keep this release",
			version, downgradeStore)
	}
	converted, err := checkpoints.Export(cfg.Dir)
	switch {
	case err == nil: // 1.9.0 never clears the mark of a differing replay, which would discard a repaired state later
		err = dir.Write(datadir.ResultsFile, nil)
	case errors.Is(err, snapshot.ErrFull):
		err = fmt.Errorf("%w; free up space, and repeat the command", err)
	case errors.Is(err, snapshot.ErrDamaged):
		err = fmt.Errorf("%w; restore that file, or delete it and run the replica with this release until it has a new "+
			"checkpoint; then repeat the command", err)
	}
	return converted, err
}
