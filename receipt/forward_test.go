package receipt_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/receipt"
)

// roster returns the roster of an epoch, signed with the named keys.
func (h *history) roster(epoch int, keys ...string) succession.Signed {
	s := succession.Signed{Roster: succession.RosterAfter(h.changes[epoch-2])}
	for _, key := range keys {
		s.Signatures = append(s.Signatures, s.Sign(gatewaytest.Key(key)).Signatures...)
	}
	return s
}

// members returns an edit that sets f and the replicas' keys.
func members(f int, names string) func(*reconfig.Change) {
	return func(c *reconfig.Change) {
		keys := strings.Fields(names)
		c.Next.F, c.Next.K = f, (len(keys)-3*f-1)/2
		c.Next.Replicas = must(config.Layout(group.MustNew(f, c.Next.K), config.BasePort, nil, ""))
		for i, key := range keys {
			c.Next.Replicas[i].PublicKey = public(key)
		}
	}
}

// force adds a forced change that rolls back to ordinal 11.
func (h *history) force(completed bool, edit func(*reconfig.Change)) *history {
	_, operator := h.now()
	last := len(h.changes)
	c := h.survive(11).changes[last].Change
	edit(&c)
	d, key, err := reconfig.NewForced(c, [32]byte{1})
	must(0, err)
	if d.Sign(gatewaytest.Key(operator)); completed {
		d = d.WithCompletion(key.Complete())
	}
	h.changes[last], h.epochs[last+1] = d, d.Change.Next
	return h
}

// withEvidence replaces the history in a receipt's file.
func withEvidence(r *receipt.Receipt, changes []*reconfig.Document, rosters ...succession.Signed) *receipt.Receipt {
	var file map[string]any
	r.Changes = (&history{changes: changes}).all()
	must(0, json.Unmarshal(r.Encode(), &file))
	file["configuration"] = succession.Evidence{Changes: changes, Rosters: rosters}.Annotate(r.Configuration)
	return must(receipt.Read(bytes.NewReader(must(json.Marshal(file)))))
}

// TestForwardRules verifies a receipt of the last epoch with the files of the first.
func TestForwardRules(t *testing.T) {
	t.Parallel()
	type rosters = map[int]string // the signers, by epoch
	const seven, four, spares = "r1 r2 r3 r4 r5 r6 r7", "r1 r2 r3 r4", "r1 x2 x3 x4"
	at := historyAt
	for name, c := range map[string]struct {
		h       *history
		rosters rosters
		signers string
		valid   bool
	}{
		"rotated keys":               {at(8).renew(1, "s1", "alice").renew(2, "s2", "alice"), nil, "s1 s2", true},
		"added member":               {at(8).replace(2, "x2", "alice"), nil, "r1 x2", false},
		"added, a change later":      {at(8).replace(2, "x2", "alice").renew(1, "s1", "alice"), nil, "s1 x2", false},
		"added before rules 8":       {at(7).replace(2, "x2", "alice"), nil, "r1 x2", true},
		"added, roster":              {at(8).replace(2, "x2", "alice"), rosters{2: "r3 r4"}, "r1 x2", true},
		"added, roster of f":         {at(8).replace(2, "x2", "alice"), rosters{2: "r1 r1 x2"}, "r1 x2", false},
		"lower f":                    {at(7).change("alice", members(0, "r1 r2 r3")), nil, "r1", false},
		"lower f, roster":            {at(7).change("alice", members(0, "r1 r2 r3")), rosters{2: "r3 r4"}, "r1", true},
		"added with a lower f":       {at(7).change("alice", members(0, "r1 x2 r3")), nil, "r1 x2", false},
		"added by force":             {at(7).force(false, members(1, spares)), nil, "r1 x2 x3 x4", false},
		"added after force":          {at(7).survive(11).replace(2, "x2", "alice"), nil, "r1 x2", false},
		"completed":                  {at(8).force(true, members(1, spares)), nil, "r1 x2", true},
		"completed, unproven signer": {at(8).replace(4, "x4", "bob").force(true, members(0, "r1")), nil, "r1", false},
		"completed, proven signer": {at(8).replace(4, "x4", "bob").force(true, members(0, "r1")),
			rosters{2: "r1 r2"}, "r1", true},
		"completed, unproven signer before a reset": {at(6).replace(4, "x4", "bob").reset().force(true, members(0, "r1")),
			nil, "r1", false},
		"f was higher": {at(8).change("alice", members(2, seven)).change("alice", members(1, four)),
			nil, "r1 r2", false},
		"roster after a gap": {at(8).renew(1, "s1", "alice").replace(2, "x2", "alice"),
			rosters{3: "s1 r3"}, "s1 x2", true},
		"roster by added members": {at(8).replace(2, "x2", "alice").replace(3, "x3", "alice"),
			rosters{3: "r1 x2"}, "r1 x2", false},
		"change after a roster": {at(8).replace(2, "x2", "alice").renew(1, "s1", "alice"),
			rosters{2: "r1 r2"}, "s1 x2", true},
	} {
		var signed succession.Chain
		for epoch, keys := range c.rosters {
			signed = append(signed, c.h.roster(epoch, strings.Fields(keys)...))
		}
		last := len(c.h.epochs)
		r := c.h.receipt(uint32(last), last, strings.Fields(c.signers)...)
		v, err := verify(withEvidence(r, c.h.changes, signed...), c.h.trust(1))
		if c.valid && (err != nil || v.Basis != receipt.Forward) || !c.valid && !errors.Is(err, receipt.ErrChain) {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
		if len(signed) > 0 {
			signed[0].Signatures[0].Value[0]++
			if _, err := verify(withEvidence(r, c.h.changes, signed...), c.h.trust(1)); !errors.Is(err, receipt.ErrChain) {
				t.Errorf("%s, with an invalid signature on the roster: %v", name, err)
			}
		}
	}
}

// TestRosterProvesOnlyItsChange: a true roster gives no authority to the operators in another document of its epoch.
func TestRosterProvesOnlyItsChange(t *testing.T) {
	t.Parallel()
	renamed := historyAt(8).survive(11) // the roster of a forced change does not cover its operators
	renamed.changes[0].Change.Operators, renamed.operators[1] = operators("bob"), "bob"
	for real, forged := range map[*history]*history{
		historyAt(6).replace(2, "n2", "alice"): historyAt(6).replace(2, "n2", "bob"),
		historyAt(8).survive(11):               renamed,
	} {
		forged.force(true, members(0, "r1"))
		r := withEvidence(forged.receipt(3, 3, "r1"), forged.changes, real.roster(2, "r1", "r2"))
		if v, err := verify(r, real.trust(1)); !errors.Is(err, receipt.ErrChain) {
			t.Errorf("%+v, %v", v, err)
		}
	}
}

// TestRollbackNeedsProof verifies a true receipt of the first epoch together with later changes.
func TestRollbackNeedsProof(t *testing.T) {
	t.Parallel()
	forced, ordinary := historyAt(8).survive(11), historyAt(8).replace(2, "n2", "alice")
	foreign := historyAt(8)
	foreign.epochs[0].ID[0]++
	for name, c := range map[string]struct {
		h       *history
		rosters succession.Chain
		want    error
	}{
		"only signed":          {forced, nil, receipt.ErrChain},
		"roster of f":          {forced, succession.Chain{forced.roster(2, "r1")}, receipt.ErrChain},
		"another change began": {forced, succession.Chain{ordinary.roster(2, "r1", "r2")}, nil},
		"reset by f":           {historyAt(8).force(false, members(0, "r1")).reset(), nil, nil},
		"another cluster's":    {foreign.force(true, members(0, "r1")), nil, nil},
		"roster":               {historyAt(8), succession.Chain{forced.roster(2, "r1", "r2")}, receipt.ErrUndone},
		"completion":           {historyAt(8).force(true, members(0, "r1")), nil, receipt.ErrUndone},
		"reset":                {historyAt(8).reset(), nil, receipt.ErrUndone},
		"both sides of a fork": {ordinary,
			succession.Chain{ordinary.roster(2, "r3", "r4"), forced.roster(2, "r1", "r2")}, receipt.ErrUndone},
	} {
		r := withEvidence(forced.receipt(1, 1, "r1", "r2"), c.h.changes, c.rosters...)
		if v, err := r.Verify(forced.trust(1)); !errors.Is(err, c.want) {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
	// Under rules 6, r1 can sign its rotation again, as if it had followed the abandoned change.
	for rules, want := range map[int]error{6: receipt.ErrChain, 7: receipt.ErrUndone} {
		h := historyAt(rules).survive(11).renew(1, "s1", "alice")
		if v, err := verify(h.receipt(1, 1, "r1", "r2"), h.trust(3)); !errors.Is(err, want) {
			t.Errorf("backward under rules %d: %+v, %v", rules, v, err)
		}
	}
}

// TestStoredRosters: a replica's directory proves old receipts and rollbacks after it has dropped the documents.
func TestStoredRosters(t *testing.T) {
	t.Parallel()
	h, dir := historyAt(8).survive(11).replace(1, "n1", "alice").replace(2, "n2", "alice"), t.TempDir()
	must(0, os.WriteFile(filepath.Join(dir, config.ClusterFile), h.epochs[3].Encode(), 0o600))
	store := must(succession.OpenStore(dir, h.epochs[0].ID))
	store.Record(h.changes, []*config.Cluster{&h.epochs[0]}, gatewaytest.Key("r3"), gatewaytest.Key("r4"))
	must(0, store.Save())
	for epoch, want := range map[int]error{1: receipt.ErrUndone, 2: nil} {
		r := withEvidence(h.receipt(uint32(epoch), epoch, "r1", "r2"), nil)
		trust := must(receipt.LoadTrust(dir))
		trust.AcceptRetiredKeys = true
		if v, err := r.Verify(trust); !errors.Is(err, want) || v.Basis != receipt.Trusted {
			t.Errorf("epoch %d: %+v, %v", epoch, v, err)
		}
	}
	r, trust := h.receipt(4, 4, "n1", "n2"), h.trust(1)
	r.Changes = must(receipt.ReadChanges(dir))
	if _, err := verify(r, trust); err != nil {
		t.Errorf("with the directory as an untrusted source: %v", err)
	}
	r = withEvidence(r, h.changes[:1], h.roster(4))
	trust.Changes = slices.Clone(r.Changes)
	if _, err := verify(r, trust); !errors.Is(err, receipt.ErrChain) {
		t.Errorf("trusting a receipt's document trusts its rosters: %v", err)
	}
}

// TestTooManyRosters: a receipt drops its oldest rosters rather than become unreadable.
//
//make:test-slow
func TestTooManyRosters(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	h := historyAt(8).replace(2, "n2", "alice").replace(3, "n3", "alice")
	many := append(slices.Repeat(succession.Chain{h.roster(2)}, 20000), h.roster(3, "r1", "r4"))
	r := withEvidence(h.receipt(3, 3, "r1", "n2"), nil, many...)
	if _, err := r.Verify(h.trust(1)); err != nil {
		t.Error(err)
	}
}

func FuzzRead(f *testing.F) {
	h := historyAt(8).force(true, members(0, "r1"))
	f.Add(withEvidence(h.receipt(2, 2, "r1"), h.changes, h.roster(2, "r1", "r2")).Encode())
	f.Add(fmt.Appendf(nil, `{"format":"prime-receipt","version":2,"cluster":"%x","epoch":2,"rosters":%q}`, h.epochs[0].ID,
		succession.Chain{h.roster(2, "r1", "r2")}.Texts(1000)))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := receipt.Read(bytes.NewReader(text))
		if err != nil {
			return
		}
		if _, err := verify(r, h.trust(1)); err == nil && string(r.Result) != "done" {
			t.Errorf("the result %q is valid", r.Result)
		}
	})
}
