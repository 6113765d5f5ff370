package main

import (
	"context"
	"fmt"
)

// firstStartCmd is prime first-start.
type firstStartCmd struct {
	Dir string `required:"" placeholder:"DIR" help:"Data directory of a running replica."`
}

// Help is shown below the flags.
func (*firstStartCmd) Help() string {
	return `A replica cannot tell an empty data directory from a lost disk, so it waits in the state "starting". With
--settings, run this command once at each replica of a new cluster, and at each one that prime change adds or replaces.
The directories of prime init and prime join do not need it.

Never run it automatically, or for a key that has been used: the cluster could restart with an empty state. A replica
that has lost its disk recovers from its peers without this command.

Example:
  kubectl exec r1-0 -- /usr/bin/prime first-start --dir /data/replica`
}

// Run confirms the first start. It needs the running replica, so that it cannot become a step before each start.
func (c *firstStartCmd) Run(g *globals) error {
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
