package receipt_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/receipt"
)

func viaJSON(changes []receipt.Change) (read []receipt.Change) {
	must(0, json.Unmarshal(must(json.Marshal(changes)), &read))
	return read
}

// viaFiles writes the changes into a directory named epochs, and reads them again.
func viaFiles(t *testing.T, changes []receipt.Change) []receipt.Change {
	dir := filepath.Join(t.TempDir(), "epochs")
	must(0, os.Mkdir(dir, 0o700))
	for _, c := range changes {
		must(0, os.WriteFile(filepath.Join(dir, fmt.Sprint(c.Epoch(), ".json")), must(json.Marshal(c)), 0o600))
	}
	return must(receipt.ReadChanges(filepath.Dir(dir)))
}

// Each receipt needs a roster or a completion.
func TestStoredChangesKeepTheirProof(t *testing.T) {
	t.Parallel()
	added, forced := historyAt(8).replace(2, "n2", "alice"), historyAt(7).force(true, members(0, "r1"))
	lower := historyAt(7).change("alice", members(0, "r1 r2 r3"))
	for name, c := range map[string]struct {
		h *history
		r *receipt.Receipt
	}{
		"added member": {added, withEvidence(added.receipt(2, 2, "r1", "n2"), added.changes, added.roster(2, "r3", "r4"))},
		"no document":  {added, withEvidence(added.receipt(2, 2, "r1", "n2"), nil, added.roster(2, "r3", "r4"))},
		"completion":   {forced, withEvidence(forced.receipt(2, 2, "r1"), forced.changes)},
		"lower f": {lower, withEvidence(lower.receipt(2, 2, "r1"), lower.changes,
			succession.Signed{Roster: succession.RosterOf(&lower.epochs[0])}, lower.roster(2, "r3", "r4"))},
	} {
		forms := map[string][]receipt.Change{"read": c.r.Changes, "JSON": viaJSON(viaJSON(c.r.Changes))}
		if c.r.Changes[0].Epoch() != 0 {
			forms["files"] = viaFiles(t, c.r.Changes)
		}
		for form, changes := range forms {
			c.r.Configuration, c.r.Changes = nil, changes
			r := reread(c.r)
			if _, err := r.Verify(c.h.trust(1)); err != nil {
				t.Errorf("%s, %s: %v", name, form, err)
			}
			if r.Configuration != nil || !bytes.Equal(r.Encode(), c.r.Encode()) {
				t.Errorf("%s, %s: reading alters the receipt", name, form)
			}
		}
	}
}

func TestConfigurationCanBeRemovedFromFile(t *testing.T) {
	t.Parallel()
	h := historyAt(8).replace(2, "n2", "alice")
	var file map[string]any
	must(0, json.Unmarshal(withEvidence(h.receipt(2, 2, "r1", "n2"), h.changes, h.roster(2, "r3", "r4")).Encode(), &file))
	delete(file, "configuration")
	if _, err := must(receipt.Read(bytes.NewReader(must(json.Marshal(file))))).Verify(h.trust(1)); err != nil {
		t.Error(err)
	}
}

func TestAnnotationsAreNotTrusted(t *testing.T) {
	t.Parallel()
	h := historyAt(8).replace(1, "n1", "alice").replace(2, "n2", "alice")
	r, trust := withEvidence(h.receipt(3, 3, "n1", "n2"), h.changes[:1], h.roster(3)), h.trust(1)
	for _, trust.Changes = range [][]receipt.Change{viaJSON(r.Changes), viaFiles(t, r.Changes)} {
		if _, err := r.Verify(trust); !errors.Is(err, receipt.ErrChain) {
			t.Errorf("an unsigned roster gives %v", err)
		}
	}
}

func TestJSONOfChange(t *testing.T) {
	t.Parallel()
	h := historyAt(7).replace(2, "n2", "alice")
	c := withEvidence(h.receipt(2, 2), h.changes, h.roster(2, "r3", "r4")).Changes[0]
	if reconfig.Annotations(must(c.MarshalJSON())) == "" {
		t.Error("a change under rules 7 lacks its roster")
	}
	if err := c.UnmarshalJSON(h.changes[0].Encode()); err != nil || c.Epoch() != 2 {
		t.Errorf("a change without annotations has epoch %d: %v", c.Epoch(), err)
	}
	if err := json.Unmarshal([]byte("null"), &c); err != nil || c != (receipt.Change{}) {
		t.Errorf("null gives %+v, %v", c, err)
	}
	d, key, err := reconfig.NewForced(historyAt(8).survive(11).changes[0].Change, [32]byte{1})
	must(0, errors.Join(err, c.UnmarshalJSON(d.EncodeWithKey(key))))
	if !bytes.Equal(must(c.MarshalJSON()), d.Encode()) {
		t.Error("a submission key is written again")
	}
	for _, bad := range []string{`{}`, `{"annotations":"# roster !"}`, `{"annotations":"#","more":1}`} {
		if err := c.UnmarshalJSON([]byte(bad)); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

// A change drops its oldest rosters rather than become unreadable.
func TestChangeWithTooManyRosters(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	h := historyAt(8).replace(2, "n2", "alice")
	r, filler := h.receipt(2, 2, "r1", "n2"), h.roster(2)
	filler.Epoch = 1
	for range 3 {
		var many succession.Chain
		for range 10000 {
			filler.Rollback++
			many = append(many, filler)
		}
		r.Changes = append(r.Changes, inCompact(append(many, h.roster(2, "r3", "r4"))...)...)
	}
	r.Changes = viaJSON(reread(r).Changes)
	if _, err := r.Verify(h.trust(1)); err != nil {
		t.Error(err)
	}
}
