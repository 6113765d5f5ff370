package manage

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Change describes a reconfiguration, like the arguments of prime change.
type Change struct {
	// Edits are the changes to settings, replicas, clients and readers.
	config.Edits
	// Adjust, if not nil, can extend the edits once the running configuration is known. The change takes effect only in
	// that configuration, so a decision that depends on it cannot race with another operator. A retry calls it again.
	Adjust func(running config.Cluster, edits *config.Edits) error

	AddOperators    []ed25519.PublicKey // may sign later changes
	RemoveOperators []ed25519.PublicKey
	Quorum          int // signatures that later changes require; 0 keeps the current number

	// Absent lists the IDs of replicas that need not vote. A replica that is down and stays a member must be listed.
	Absent []int
	// Out names a new file. The signed change is written to it for Sign and Submit, instead of being submitted.
	// From rules 8 on, the file stays valid when replicas rotate their keys.
	// With Survivors, the file contains a private key, and a copy without it is written to NAME.public.json.
	Out string
	// Valid is how long the signed change can be committed. The default is 15 to 30 minutes, or 72 hours with Out.
	// Without Out, up to a quarter of Valid is dropped, so that a repeated call signs the same change.
	Valid time.Duration
	// DryRun only plans the change. It needs no key and writes no file.
	DryRun bool

	// Survivors forces a reconfiguration after a permanent loss of the quorum, and can discard acknowledged updates.
	// Replicas that do not respond are removed, unless they are replaced or listed in Absent. The change is refused if
	// it would lower f and Settings does not name the new value. A cluster of ephemeral replicas is reset instead.
	// It requires Cluster.Confirm.
	Survivors bool
	// From, with Survivors, is the ID of the replica whose state is kept, even if too few others confirm it.
	From int
}

// Reconfigure plans a change, signs it with the keys, submits it, and waits until a quorum runs the next epoch. It is
// prime change. Without Change.Out, the keys must be those of enough operators.
//
// If key rotations or edits of other keys in the lists of clients and readers come first, it signs the change again and
// retries until Cluster.Timeout, without another call of Cluster.Confirm. Any other change causes ErrConflict.
// Confirm is called again only for a new difference that no known operator signed, such as a moved identity key.
//
// A change that is already in effect succeeds with OutcomeUnchanged, so a call can be repeated after ErrPending.
func (c Cluster) Reconfigure(ctx context.Context, change Change, keys ...crypto.Signer) (*Result, error) {
	return run(ctx, c, func(call *call) (*Result, error) {
		return change.make(&plan{call: call, dryRun: change.DryRun}, keys)
	})
}

// check refuses a change that is invalid in any cluster.
func (c *Change) check() error {
	switch {
	case c.Valid < 0:
		return errkind.Invalid(errors.New("--valid: must be a positive duration, such as 30m"))
	case c.From != 0 && !c.Survivors:
		return errkind.Invalid(errors.New("--from: requires --survivors"))
	}
	return nil
}

// make plans the change and carries it out.
func (c *Change) make(p *plan, keys []crypto.Signer) (_ *Result, err error) {
	if c.Survivors {
		p.kind = change.Forced
	}
	if !c.DryRun {
		p.signers, err = newSigners(keys)
	}
	if err := cmp.Or(err, c.check(), p.needsConfirm()); err != nil {
		return nil, err
	}
	if err := p.find(); err != nil {
		return nil, err
	}
	if err := p.running.LocalAddress; err != nil {
		return nil, err
	}
	own := *c // Adjust modifies c
	if err := c.adjust(p); err != nil {
		return nil, err
	}
	if c.Survivors && p.running.Reset != config.ResetForbidden {
		return c.resetMake(p)
	}
	if c.Survivors {
		return c.surviveMake(p)
	}
	if err := c.edit(p); err != nil {
		return nil, err
	}
	if len(p.differences()) == 0 {
		p.migrates = c.setsVersion()
		return p.awaitMigration(p.already(OutcomeUnchanged, "nothing to change: the cluster already has this configuration"))
	}
	p.advance()
	p.show()
	if c.DryRun {
		return p.result(OutcomePlanned, "nothing has changed"), nil
	}
	if err := c.checkSigners(p); err != nil {
		return nil, err
	}
	if lead := time.Until(p.running.Now()).Round(time.Second); lead > session.Grace {
		p.say("the cluster's agreed time is %s ahead of the local clock; the change expires by the agreed time", lead)
	}
	return (&transition{plan: p, own: &own, question: "sign this change?"}).run()
}

// adjust calls Adjust with a copy of the edits, because a retry needs the original ones.
func (c *Change) adjust(p *plan) error {
	if c.Adjust == nil {
		return nil
	}
	c.Settings, c.Remove = slices.Clone(c.Settings), slices.Clone(c.Remove)
	c.Add, c.Replace = slices.Clone(c.Add), slices.Clone(c.Replace)
	for _, keys := range []*[][32]byte{&c.AddClients, &c.RemoveClients, &c.AddReaders, &c.RemoveReaders} {
		*keys = slices.Clone(*keys)
	}
	return c.Adjust(cloneCluster(p.running.Cluster), &c.Edits)
}

// edit applies an ordinary change to the running configuration and operators.
func (c *Change) edit(p *plan) (err error) {
	if p.next, err = p.running.Edit(p.withoutMembersInPlace(p.withoutRevoked(c.Edits))); err != nil {
		return err
	}
	if err := p.returning(); err != nil {
		return err
	}
	p.then, err = c.operators(p)
	return err
}

// advance makes the edited configuration that of the next epoch.
func (p *plan) advance() {
	change.Advance(p.running.Cluster, &p.next)
	p.next.BegunBy = reconfig.BegunBy(p.change())
}

// change returns the planned change, without a deadline and absent replicas.
func (p *plan) change() reconfig.Change {
	c := reconfig.Change{Cluster: p.running.ID, Epoch: p.next.Epoch, Before: p.running.Digest(), Next: p.next}
	if p.then != nil { // a dry run needs no operators
		c.Operators = *p.then
	}
	return c
}

// checkSigners refuses keys that are not those of operators, or too few to submit the change.
func (c *Change) checkSigners(p *plan) error {
	if err := p.maySign(); err != nil {
		return err
	}
	if needed := p.running.Operators.Quorum; needed > len(p.signers) && c.Out == "" {
		return errkind.Invalid(fmt.Errorf("--out: %d operators have to sign; write the change to a file with --out, "+
			"and have the others run prime change sign", needed), ErrSignatures)
	}
	return nil
}

// changesOperators reports whether the change names operators or their quorum.
func (c *Change) changesOperators() bool {
	return len(c.AddOperators)+len(c.RemoveOperators) > 0 || c.Quorum != 0
}

// operators returns the operators after the change.
func (c *Change) operators(p *plan) (*reconfig.Operators, error) {
	now := p.running.Operators
	if now == nil {
		return nil, nil
	}
	then := reconfig.Operators{Quorum: cmp.Or(c.Quorum, now.Quorum), Keys: slices.Clone(now.Keys)}
	index := func(key ed25519.PublicKey) int {
		return slices.IndexFunc(then.Keys, func(k ed25519.PublicKey) bool { return k.Equal(key) })
	}
	for _, key := range c.RemoveOperators {
		if i := index(key); i >= 0 {
			then.Keys = slices.Delete(then.Keys, i, i+1)
		} else if !slices.ContainsFunc(p.past().operators, func(k ed25519.PublicKey) bool { return k.Equal(key) }) {
			return nil, errkind.Invalid(fmt.Errorf("--remove-operator: %x is not an operator of this cluster", []byte(key)))
		}
	}
	for _, key := range c.AddOperators {
		if index(key) < 0 {
			then.Keys = append(then.Keys, key)
		}
	}
	return &then, then.Validate()
}
