package main

import (
	"context"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
)

// firstStartCmd is prime first-start.
type firstStartCmd struct {
	Dir string `required:"" placeholder:"DIR" help:"Data directory of a running replica."`
}

// Help is shown below the flags.
func (*firstStartCmd) Help() string {
	return `A replica cannot tell an empty data directory from a lost disk, so it waits in the state "starting". With
--settings, run this command once at each replica of a new cluster, and at each one that prime change adds or replaces.
The directories of prime init and prime join do not need it. The only replica of a cluster exits instead of waiting:
confirm it while it is stopped, and start it again.

Never run it automatically, or for a key that has been used: the cluster could restart with an empty state. A replica
that has lost its disk recovers from its peers without this command.

Example:
  kubectl exec r1-0 -- /usr/bin/prime first-start --dir /data/replica`
}

// confirmAlone confirms a stopped replica that has no peers and has not run in dir. It reports false for any other.
func confirmAlone(g *globals, dir string) (bool, error) {
	cfg, err := config.Load(dir) // with --settings, the files are there only after an attempt to start
	if err != nil || len(cfg.Cluster.Replicas) > 1 {
		return false, nil
	}
	d, err := datadir.Open(dir)
	if err != nil {
		return false, nil
	}
	defer d.Close()
	if d.Marked() {
		return false, nil
	}
	if err := d.MarkNew(); err != nil {
		return true, err
	}
	_, err = fmt.Fprintf(g.out, "r%d will start as a new replica\n", cfg.Node.ID)
	return true, err
}

// Run confirms the first start. It needs the running replica, so that it cannot become a step before each start. The
// exception is a replica without peers, which does not wait.
func (c *firstStartCmd) Run(g *globals) error {
	if alone, err := confirmAlone(g, c.Dir); alone {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(g.ctx, statusTimeout,
		fmt.Errorf("the replica in %s did not respond within %s; repeat the command", c.Dir, statusTimeout))
	defer cancel()
	client, err := dial(ctx, c.Dir, statusTimeout)
	if err != nil {
		return err
	}
	defer client.Close()
	message, err := client.FirstStart(ctx)
	if err == nil {
		_, err = fmt.Fprintln(g.out, message)
	}
	return err
}
