package main

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/server/datadir"
)

// confirmMoveCmd is prime confirm-move.
type confirmMoveCmd struct {
	Dir string `required:"" placeholder:"DIR" help:"The copy. The replica must be stopped."`
}

// Help is shown below the flags.
func (*confirmMoveCmd) Help() string {
	return `A replica in a copied data directory asks its peers whether the copy is outdated. One that is opened with
WithTransport or WithoutClients may be unable to, and then refuses to start. Run this command only if that error names
it, the copy is complete, and the replica has not run since the copy was made.

Never run it automatically: a replica with an outdated copy can contradict its votes, and counts as faulty.

Example:
  prime confirm-move --dir /var/lib/prime/r2`
}

// Run confirms the copy. It refuses the original, whose later copies would inherit the confirmation.
func (c *confirmMoveCmd) Run(g *globals) error {
	dir, err := datadir.Open(c.Dir)
	if err != nil {
		return err
	}
	if dir.Copied() {
		err = dir.Write(datadir.MovedFile, nil)
	} else {
		err = fmt.Errorf("%s is not known to be a copy; start the replica without a confirmation", c.Dir)
	}
	if err := errors.Join(err, dir.Close()); err != nil {
		return err
	}
	_, err = fmt.Fprintln(g.out, "the replica will accept this copy at its next start")
	return err
}
