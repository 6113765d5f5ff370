package membership_test

import (
	"crypto/ed25519"
	"io/fs"
	"slices"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/membership"
)

// absence is what r4 finds when it returns in epoch 2: peers that have only the document of epoch 100.
type absence struct {
	self      membership.Self
	before    config.Cluster // of epoch 99
	operators reconfig.Operators
	signer    string                      // of the last roster, besides r1
	ledgers   map[string]succession.Chain // by key, from epoch 2 to 99
	ofR3      *reconfig.Document          // if not nil, r3 shows this instead
	shown     func(*reconfig.Document) *reconfig.Document
	onlyR1    bool               // the other peers do not answer requests for documents
	stored    *reconfig.Document // if not nil, r4 has stored this change
	readErr   error              // if not nil, r4 cannot read its operators
}

func (a *absence) skips(t *testing.T, anchor config.Cluster) bool {
	last := renewalUnder(t, a.before, a.operators, 3, "r3 renewed")
	proof := succession.Chain{succession.RosterAfter(last).Sign(key("r1"), key(a.signer))}
	shown := a.shown(last)
	s := newSubject(t, anchor, func(c *membership.Config) {
		if a.readErr != nil {
			c.Operators = func() (reconfig.Operators, error) { return reconfig.Operators{}, a.readErr }
		}
	})
	if a.stored != nil {
		if err := s.changes.Begin(a.stored); err != nil {
			t.Fatal(err)
		}
	}
	s.answers = func(by string, r *membership.Request) *membership.Answer {
		switch at, _ := a.before.Replica(r.To.ID); {
		case at.ClientAddress != r.To.Clients:
		case a.onlyR1 && at.ID != 1 && r.Topic == membership.AskChain:
		case by == "" && at.ID == 3 && a.ofR3 != nil:
			return &membership.Answer{Changes: []*reconfig.Document{a.ofR3}}
		case by == "":
			return &membership.Answer{Changes: []*reconfig.Document{shown}, Rosters: proof}
		case r.Topic == membership.AskLedger && a.ledgers[by] != nil:
			outside := func(s succession.Signed) bool { return r.Epoch-s.Epoch >= succession.Window }
			return &membership.Answer{Rosters: slices.DeleteFunc(slices.Concat(a.ledgers[by], proof), outside)}
		}
		return nil
	}
	followed := s.looks(4, a.self).Follow
	return followed != nil && followed != a.stored
}

func TestSkipsEpochs(t *testing.T) {
	t.Parallel()
	anchor := change(t, cluster(t, 1, 0), "alice", nil).Change.Next
	force := func(ordinal uint64) func(*absence) {
		return func(a *absence) { a.ledgers["r1"][5].Kind, a.ledgers["r1"][5].Rollback = succession.Forced, ordinal }
	}
	for name, x := range map[string]struct {
		skips bool
		edit  func(*absence)
	}{
		"no rollback":           {true, func(*absence) {}},
		"a harmless rollback":   {true, force(9)},
		"a rollback":            {false, force(8)},
		"a rollback, no state":  {true, func(a *absence) { force(8)(a); a.self.Executed = 0 }},
		"during the replay":     {false, func(a *absence) { a.self.Replaying = true }},
		"one knows the history": {false, func(a *absence) { a.ledgers["r2"] = a.ledgers["r2"][9:] }},
		"a fork":                {false, func(a *absence) { a.ledgers["r1"][0].Config[0]++; a.self.Executed = 0 }},
		"a rebased admission": {true, func(a *absence) {
			a.ledgers["r1"][0].Config[0]++
			a.self.Executed, a.self.Stateless = 0, true
		}},
		"r3 has a valid chain": {false, func(a *absence) { a.ofR3 = change(t, anchor, "alice", nil) }},
		"one valid signature":  {false, func(a *absence) { a.signer = "r5" }},
		"one known address":    {false, func(a *absence) { a.before.Replicas[1].ClientAddress = "127.0.0.1:9" }},
		"other operators":      {false, func(a *absence) { a.operators.Keys = []ed25519.PublicKey{public("mallory")} }},
		"f lack the documents": {false, func(a *absence) { a.onlyR1 = true }},
		"a stored change":      {false, func(a *absence) { a.stored = change(t, anchor, "alice", nil) }},
		"no operators":         {true, func(a *absence) { a.operators, a.readErr = reconfig.Operators{}, fs.ErrNotExist }},
		"unreadable operators": {false, func(a *absence) { a.operators, a.readErr = reconfig.Operators{}, fs.ErrPermission }},
		"r4 was removed": {false, func(a *absence) {
			a.before.Replicas[3].PublicKey = public("r5")
		}},
		"f has grown": {false, func(a *absence) {
			a.before.F = 2
			a.before.Replicas = append(a.before.Replicas, cluster(t, 2, 0).Replicas[4:]...)
		}},
		"another document": {false, func(a *absence) {
			a.shown = func(*reconfig.Document) *reconfig.Document { return change(t, a.before, "alice", nil) }
		}},
		"an added signature": {false, func(a *absence) {
			a.shown = func(d *reconfig.Document) *reconfig.Document { d.Sign(key("mallory")); return d }
		}},
	} {
		var ledger succession.Chain
		for r := succession.RosterOf(&anchor); r.Epoch < 100; r.Epoch++ {
			r.Kind, r.Change = succession.Rotation, [32]byte{1}
			ledger = append(ledger, r.Sign())
		}
		a := absence{self: alone, before: anchor, operators: alice, signer: "r2",
			ledgers: map[string]succession.Chain{"r1": ledger, "r2": ledger},
			shown:   func(d *reconfig.Document) *reconfig.Document { return d }}
		a.self.Executed, a.before.Epoch, a.before.Replicas = 9, 99, slices.Clone(anchor.Replicas)
		if x.edit(&a); a.skips(t, anchor) != x.skips {
			t.Errorf("%s: want a skip: %v", name, x.skips)
		}
	}
}

// A roster has no digest of a forced change, so it also fits an abandoned one with the same configuration.
func TestLineageNeedsCompletion(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	forced, submission, err := reconfig.NewForced(change(t, running, "", func(c *reconfig.Change) {
		c.Survivors = &reconfig.Survivors{Ordinal: 7, Digest: [32]byte{7}, Newest: 7, Form: reconfig.FormOf(running)}
	}).Change, [32]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	l := succession.LineageTo(&running, succession.RosterAfter(forced), nil)
	if l.Names(forced.WithCompletion(submission.Complete()), alice) {
		t.Error("an unsigned change is confirmed")
	}
	forced.Sign(key("alice"))
	if l.Names(forced, alice) || !l.Names(forced.WithCompletion(submission.Complete()), alice) {
		t.Error("want only the completed change confirmed")
	}

	// A replica that has skipped past the change signs again, although it never gets the completion.
	var ledger succession.Ledger
	ledger.Record([]*reconfig.Document{forced}, []*config.Cluster{&running}, key("r1"))
	ledger.Settle(forced.Change.Epoch)
	running.Epoch = 9
	ledger.Record([]*reconfig.Document{renewal(t, running, 2, "r2 renewed")}, []*config.Cluster{&running}, key("r1"))
	if s, _ := ledger.At(10); !s.SignedBy(public("r1")) {
		t.Error("the replica does not sign after a skip")
	}
}
