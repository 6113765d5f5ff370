package manage

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Sign adds the signatures of the keys to a change file from Change.Out or prime change --out. It is prime change sign.
// The file may come from an untrusted source, so Sign requires Cluster.Confirm, which must review the plan.
func (c Cluster) Sign(ctx context.Context, file string, keys ...crypto.Signer) (*Result, error) {
	return run(ctx, c, func(call *call) (*Result, error) {
		if c.Confirm == nil {
			return nil, errkind.Invalid(errors.New("cannot sign a change file unreviewed: it may contain any change; " +
				"set Cluster.Confirm to review the plan"))
		}
		signers, err := newSigners(keys)
		if err != nil {
			return nil, err
		}
		p, err := call.open(file, nil, signers)
		if err != nil {
			return nil, err
		}
		if r, err := p.checkFile(file); r != nil || err != nil {
			return r, err
		}
		if err := cmp.Or(p.maySignFile(), p.checkUntried()); err != nil {
			return nil, err
		}
		if err := p.confirm("sign this change?"); err != nil {
			return nil, err
		}
		if err := signAll(p.document, signers); err != nil {
			return nil, err
		}
		if err := saveSignatures(file, p.document.Original()); err != nil {
			return nil, err
		}
		return p.result(OutcomeSigned, "signed; nothing has changed yet", p.nextStep(file)), nil
	})
}

// saveSignatures writes a signed change to its file. It first adds the signatures that other operators have written
// there in the meantime, such as during the confirmation.
func saveSignatures(file string, d *reconfig.Document) error {
	defer clusterdir.Lock(filepath.Dir(file))()
	current, key, err := clusterdir.ReadChangeWithKey(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case !d.Merge(current):
		return errkind.Mark(fmt.Errorf("%s now contains another change and was not modified; review it and sign again",
			file), ErrConflict)
	}
	return replaceChange(file, d, key)
}

// Submit submits a change file that enough operators have signed, and waits until a quorum runs the next epoch. It is
// prime change submit, and needs no key. It succeeds if the change has been committed, so it can be repeated.
// If later changes have followed, and too few replicas have the history to tell, the error is [ErrUnavailable].
// From rules 8 on, key rotations before or during the call do not invalidate the file.
func (c Cluster) Submit(ctx context.Context, file string) (*Result, error) {
	return c.SubmitWithout(ctx, file)
}

// SubmitWithout is like Submit, but needs no votes from the replicas with the given IDs, in addition to those that the
// file lists as absent. It is prime change submit --absent. A quorum must still vote, and remain in the next epoch. For
// a forced reconfiguration, which has no vote, the list must be empty.
func (c Cluster) SubmitWithout(ctx context.Context, file string, absent ...int) (*Result, error) {
	return run(ctx, c, func(call *call) (*Result, error) {
		p, err := call.open(file, absent, nil)
		if err != nil {
			return nil, err
		}
		if p.survives() {
			return p.submitForced(file)
		}
		if change.Results(&p.document.Change, &p.running.Cluster, p.running.Operators) {
			p.migrates = true // the file does not show which settings it has changed
			return p.awaitMigration(p.already(OutcomeRunning, fmt.Sprintf("epoch %d is already running", p.next.Epoch)))
		}
		if r, err := p.checkFile(file); r != nil || err != nil {
			return r, err
		}
		if err := p.checkDocument(); err != nil {
			return nil, err
		}
		return (&transition{plan: p, question: "submit this change?"}).run()
	})
}

// open reads a signed change and reports its differences from the running configuration.
func (c *call) open(file string, absent []int, signers []reconfig.Signer) (*plan, error) {
	d, key, err := clusterdir.ReadChangeWithKey(file)
	if err != nil {
		return nil, err
	}
	d = d.Original() // an operator must see the text that the signature covers, and not a result that the file claims
	if len(absent) > 0 && d.Change.Survivors != nil {
		return nil, errkind.Invalid(errors.New("--absent: the file of a forced reconfiguration needs no votes; omit it"))
	}
	absent = slices.Concat(d.Change.Absent, absent)
	slices.Sort(absent)
	if key != nil {
		err := mergePublicCopy(file, d)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.warn("the signatures in %s are ignored: %v; copy that file again, or have its signers sign %s",
				publicCopy(file), err, file)
		}
	}
	p := &plan{call: c, kind: change.Signed, document: d, next: d.Change.Next, then: &d.Change.Operators,
		absent: slices.Compact(absent), key: key, signers: signers}
	if s := d.Change.Survivors; s != nil {
		p.kind, p.survivors = change.ForcedFile, &Survivors{Ordinal: s.Ordinal}
		if s.Newest > s.Ordinal {
			p.survivors.GivenUpTo = s.Newest
		}
	}
	if err := p.find(); err != nil {
		return nil, err
	}
	if d.Change.Cluster != p.running.ID {
		return nil, errkind.Invalid(fmt.Errorf("%s is for another cluster; set --dir to that cluster's directory", file))
	}
	if err := p.rebase(); err != nil {
		return nil, err
	}
	p.show()
	return p, nil
}

// checkFile ends the call with a result or an error, unless the change can still be committed.
func (p *plan) checkFile(file string) (*Result, error) {
	if !p.survives() && p.document.ByOperators() && p.running.Operators != nil {
		if r, err := p.concluded(file); r != nil || err != nil {
			return r, err
		}
	}
	err := p.fits(file)
	if errors.Is(err, ErrPending) {
		return p.end(change.End{Stage: change.Unknown, At: change.Deciding, Err: err, Interrupted: p.ctx.Err() != nil})
	}
	return nil, err
}

// fits refuses a change that the cluster cannot decide any more.
func (p *plan) fits(file string) error {
	d := p.document.Change
	switch {
	case p.running.Operators == nil:
		return clusterdir.ErrNoOperators
	case d.Survivors != nil && p.running.Epoch >= d.Epoch:
		return errkind.Mark(p.excluded(), ErrConflict)
	case d.Before != p.running.Digest() || !p.document.InSeries(&p.running.Cluster):
		return p.notBased(file)
	case time.Now().After(d.Until), d.Survivors == nil && p.running.Now().After(d.Until):
		return p.expired(file)
	}
	return p.running.CheckApplicationVersion(d.Next)
}

// checkDocument refuses a change file that the replicas would not accept.
func (p *plan) checkDocument() error {
	err := p.document.Check(p.running.Cluster, *p.running.Operators)
	if err != nil && p.document.CheckSigned(*p.running.Operators) != nil {
		return errkind.Mark(err, ErrSignatures)
	}
	return err
}

// newSigners checks the operators' keys, and removes duplicates.
func newSigners(keys []crypto.Signer) (signers []reconfig.Signer, err error) {
	if len(keys) == 0 {
		return nil, errkind.Invalid(errors.New("no operator key was given; pass the private key of an operator"))
	}
	for _, key := range keys {
		signer, err := reconfig.NewSigner(key)
		if err != nil {
			return nil, errkind.Invalid(fmt.Errorf("operator key: %w", err))
		}
		if !slices.ContainsFunc(signers, func(s reconfig.Signer) bool { return s.Public.Equal(signer.Public) }) {
			signers = append(signers, signer)
		}
	}
	return signers, nil
}

// maySign refuses keys that are not those of operators.
func maySign(operators *reconfig.Operators, signers []reconfig.Signer) error {
	for _, s := range signers {
		if err := clusterdir.MaySign(operators, s.Public); err != nil {
			return err
		}
	}
	return nil
}

// signAll adds the signatures to a change.
func signAll(d *reconfig.Document, signers []reconfig.Signer) error {
	for _, s := range signers {
		if err := s.Sign(d); err != nil {
			return err
		}
	}
	return nil
}
