package main

import (
	"errors"
	"time"

	"github.com/primebft/prime/manage"
)

// changeSignCmd is prime change sign.
type changeSignCmd struct {
	changeFlags
	OperatorKey string `required:"" placeholder:"FILE" help:"Your operator private key."`
	File        string `arg:"" help:"Change file from prime change --out. Your signature is added to it."`
}

// Help is shown below the flags.
func (*changeSignCmd) Help() string {
	return `Shows how the change differs from the cluster's current configuration, and asks for confirmation before
signing.

Example:
  prime change sign --dir plant-7 --operator-key anna.key change.json`
}

// Run signs.
func (c *changeSignCmd) Run(g *globals) error {
	key, err := c.prepare(g, c.OperatorKey)
	if err != nil {
		return err
	}
	r, err := c.cluster(g, 0).Sign(g.ctx, c.File, key)
	if err != nil {
		return err
	}
	return c.print(g, r, nil)
}

// changeSubmitCmd is prime change submit.
type changeSubmitCmd struct {
	changeFlags
	Absent  []string      `placeholder:"rN" help:"Also proceed without the vote of this replica."`
	Timeout time.Duration `default:"10m" help:"How long to wait for the next epoch. Collecting votes and diagnosing a failure take extra time."`
	File    string        `arg:"" help:"Change file with enough operator signatures."`
}

// Help is shown below the flags.
func (*changeSubmitCmd) Help() string {
	return `Runs on any machine that can reach the replicas. No key is needed.

Example:
  prime change submit --dir plant-7 change.json`
}

// Run submits.
func (c *changeSubmitCmd) Run(g *globals) error {
	if c.Timeout <= 0 {
		return usageError(errors.New("--timeout: must be a positive duration, such as 30m"))
	}
	absent, err := replicaIDs("--absent", c.Absent)
	if err != nil {
		return err
	}
	if err := c.mayAsk(g); err != nil {
		return err
	}
	r, err := c.cluster(g, c.Timeout).SubmitWithout(g.ctx, c.File, absent...)
	if errors.Is(err, manage.ErrMigration) {
		return errors.Join(c.print(g, r, nil), err)
	}
	if err != nil {
		return err
	}
	return c.print(g, r, nil)
}
