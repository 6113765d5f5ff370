package main

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/fsutil"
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
	p, err := c.open(g, c.File)
	if err != nil {
		return err
	}
	if err := errors.Join(p.fits(c.File), maySign(p.running.operators, key)); err != nil {
		return err
	}
	if err := p.confirm(p.g, "sign this change?"); err != nil {
		return err
	}
	p.document.Sign(key)
	if err := fsutil.Replace(c.File, p.document.Encode()); err != nil {
		return err
	}
	return p.result("signed", "signed; nothing has changed yet", p.nextStep(c.File))
}

// changeSubmitCmd is prime change submit.
type changeSubmitCmd struct {
	changeFlags
	Timeout time.Duration `default:"10m" help:"How long to wait for the next epoch to start."`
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
	if err := c.mayAsk(g); err != nil {
		return err
	}
	p, err := c.open(g, c.File)
	if err != nil {
		return err
	}
	if p.running.Digest() == p.next.Digest() {
		return p.already("running", fmt.Sprintf("epoch %d is already running", p.next.Epoch))
	}
	if err := p.fits(c.File); err != nil {
		return err
	}
	if err := p.document.Check(p.running.Cluster, *p.running.operators); err != nil {
		return err
	}
	if p.survives() {
		if err := p.confirm(p.g, "submit this change?"); err != nil {
			return err
		}
		return p.submitSurvivors(c.Timeout)
	}
	voters, _, err := p.running.voters(g.ctx, p.next, p.document.Change.Absent, false)
	if err != nil {
		return err
	}
	if err := p.confirm(p.g, "submit this change?"); err != nil {
		return err
	}
	return p.submit(voters, c.Timeout)
}

// open reads a signed change and shows what it makes different.
func (c changeFlags) open(g *globals, file string) (*plan, error) {
	d, err := readChange(file)
	if err != nil {
		return nil, err
	}
	p := &plan{changeFlags: c, g: g, document: d, next: d.Change.Next, then: &d.Change.Operators}
	if err := p.find(); err != nil {
		return nil, err
	}
	if d.Change.Cluster != p.running.ID {
		return nil, usageError(fmt.Errorf("%s is for another cluster; set --dir to that cluster's directory", file))
	}
	p.show()
	return p, nil
}

// fits refuses a change that the cluster cannot decide any more.
func (p *plan) fits(file string) error {
	d := p.document.Change
	switch {
	case p.running.operators == nil:
		return errNoOperators
	case d.Survivors != nil && p.running.Epoch >= d.Epoch:
		return p.excluded()
	case d.Before != p.running.Digest():
		return usageError(fmt.Errorf("%s is not based on the configuration of the current epoch %d; create the change again",
			file, p.running.Epoch))
	case time.Now().After(d.Until), d.Survivors == nil && p.running.now().After(d.Until):
		return usageError(fmt.Errorf("%s expired at %s; create the change again with a longer --valid",
			file, p.until()))
	}
	return nil
}

// errNoOperators is that nobody can sign a change.
var errNoOperators = errors.New(
	"the cluster has no operators, so it cannot be reconfigured; run prime operators at every replica")

// maySign refuses the key of somebody who is not an operator.
func maySign(operators *reconfig.Operators, key ed25519.PrivateKey) error {
	if operators == nil {
		return errNoOperators
	}
	for _, k := range operators.Keys {
		if k.Equal(key.Public()) {
			return nil
		}
	}
	return usageError(fmt.Errorf("--operator-key: %x is not an operator of this cluster; use an operator's key",
		key.Public()))
}

// readChange reads a signed change.
func readChange(file string) (*reconfig.Document, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, usageError(err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, reconfig.MaxDocument+1))
	if err != nil {
		return nil, err
	}
	d, err := reconfig.ParseDocument(text)
	for _, p := range config.Problems(err) {
		p.File = file
	}
	return d, err
}
