package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// What operators ask of the replicas that are left when too many are lost (docs/adr/0031-survivors.md).
const (
	askSeal    = "seal"
	askSurvive = "survive"
)

// Survivor is a Member that can go on without a decision of its cluster.
type Survivor interface {
	Member
	// Seal makes a checkpoint of everything that the replica has executed, if an operator asks for it.
	Seal(context.Context, reconfig.Appeal) (Sealed, error)
	// Offer returns why the replica would refuse a forced reconfiguration from an operator. It stores nothing.
	Offer(*reconfig.Document) error
	// Accept checks a change that survivors begin, and keeps it durably, so that no other one can follow the same epoch
	// here. The response to the challenge is zero if the request has none. follow lets the replica begin the next epoch.
	// It is called when the answer has left.
	Accept(*reconfig.Document, reconfig.Response) (follow func(), err error)
	// Complete durably stores the completion of a change that the replica has accepted.
	Complete(change [32]byte, completion []byte) error
}

// Sealed is a checkpoint of everything that a replica has executed.
type Sealed struct {
	Ordinal uint64 `json:"ordinal"`
	Digest  Digest `json:"digest"`
}

// appeal is a reconfig.Appeal in a question.
type appeal struct {
	Operator  []byte `json:"operator"`
	Signature []byte `json:"signature"`
}

// survive answers what only survivors are asked; false if the question is another one.
func (q *question) survive(ctx context.Context, m Member, a *answer) (mine bool, err error) {
	s, ok := m.(Survivor)
	if !ok {
		return false, nil
	}
	switch q.Ask {
	case askSeal:
		if q.Appeal == nil {
			return true, errors.New("the request lacks an operator's signature")
		}
		var sealed Sealed
		sealed, err = s.Seal(ctx, reconfig.Appeal{Operator: q.Appeal.Operator, Signature: q.Appeal.Signature})
		if err == nil {
			a.Sealed = &sealed
		}
		return true, err
	case askSurvive:
		d, err := signed(q.Change, m)
		if err == nil {
			a.then, err = s.Accept(d, reconfig.Response{})
		}
		return true, err
	}
	return false, nil
}

// signed reads a change that the replica's operators have signed.
func signed(text json.RawMessage, m Member) (*reconfig.Document, error) {
	operators := m.State().Operators
	if operators == nil {
		return nil, fmt.Errorf("this replica has no operators: put %s into its data directory and restart it",
			reconfig.OperatorsFile)
	}
	return reconfig.ParseSigned(text, *operators)
}

// Seal asks a survivor for a checkpoint of everything that it has executed.
func (c *Conn) Seal(ctx context.Context, a reconfig.Appeal) (Sealed, error) {
	got, err := c.ask(ctx, &question{Ask: askSeal, Appeal: &appeal{a.Operator, a.Signature}}, smallFrame)
	if err != nil {
		return Sealed{}, err
	}
	if got.Sealed == nil {
		return Sealed{}, errNoAnswer
	}
	return *got.Sealed, nil
}

// Survive has a survivor begin the next epoch by a change that operators have signed. It has kept the change when
// Survive returns.
func (c *Conn) Survive(ctx context.Context, d *reconfig.Document) error {
	_, err := c.ask(ctx, &question{Ask: askSurvive, Change: d.Encode()}, smallFrame)
	return err
}
