package receipt_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/receipt"
)

func TestRetiredKeys(t *testing.T) {
	t.Parallel()
	rotated := historyAt(8).renew(1, "s1", "alice")
	replaced := newHistory().replace(1, "n1", "alice")
	changed := func(f int, keys string) *history { return newHistory().change("alice", members(f, keys)) }
	for name, c := range map[string]struct {
		h       *history
		trusted int
		signers string // of epoch 1
		want    error
	}{
		"one signer was rotated":       {rotated, 2, "r1 r2", receipt.ErrRetired},
		"one signer was replaced":      {replaced, 2, "r1 r2", receipt.ErrRetired},
		"f+1 signers remain":           {rotated, 2, "r1 r2 r3", nil},
		"the files of its time":        {rotated, 1, "r1 r2", nil},
		"the signers have other IDs":   {changed(1, "r4 r3 r2 r1"), 2, "r1 r2", nil},
		"f was raised":                 {changed(2, "r1 r2 r3 r4 n5 n6 n7"), 2, "r1 r2", receipt.ErrRetired},
		"f was lowered":                {changed(0, "r2"), 2, "r1 r2", nil},
		"a false signature":            {rotated, 2, "r1 x", receipt.ErrSignatures},
		"a false signature is current": {rotated, 2, "r1 r2 x", receipt.ErrRetired},
		"the update was rolled back":   {newHistory().survive(11).replace(1, "n1", "alice"), 3, "r1 r2", receipt.ErrUndone},
	} {
		r, trust := c.h.receipt(1, 1, strings.Fields(c.signers)...), c.h.trust(c.trusted)
		if _, err := verify(r, trust); c.want == receipt.ErrRetired && err != nil {
			t.Errorf("%s, if retired keys are accepted: %v", name, err)
		}
		trust.AcceptRetiredKeys = false
		v, err := verify(r, trust)
		if !errors.Is(err, c.want) || c.want == receipt.ErrRetired &&
			(v.Signers != nil || !strings.Contains(err.Error(), "--accept-retired-keys")) {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
	for trusted := 1; trusted <= 2; trusted++ {
		trust := rotated.trust(trusted)
		trust.AcceptRetiredKeys = false
		if _, err := verify(rotated.receipt(2, 2, "s1", "r2"), trust); err != nil {
			t.Errorf("a fresh receipt, with the files of epoch %d: %v", trusted, err)
		}
	}
}

// The retired keys sign a roster of a later epoch, with the attacker's keys or with themselves.
func TestRetiredKeysBeginNoEpoch(t *testing.T) {
	t.Parallel()
	h := historyAt(8).replace(1, "n1", "alice").replace(2, "n2", "alice")
	for _, keys := range []string{"x1 x2 x3 x4", "r1 r2 r3 r4"} {
		forged := historyAt(8)
		for range 3 {
			forged.change("alice", members(1, keys))
		}
		r := withEvidence(forged.receipt(4, 4, strings.Fields(keys)[:2]...), nil, forged.roster(4, "r1", "r2"))
		for epoch, want := range map[int]error{3: receipt.ErrChain, 1: receipt.ErrRetired} {
			dir := t.TempDir() // has the rosters up to epoch 3
			must(0, os.WriteFile(filepath.Join(dir, config.ClusterFile), h.epochs[epoch-1].Encode(), 0o600))
			store := must(succession.OpenStore(dir, h.epochs[0].ID))
			store.Record(h.changes, []*config.Cluster{&h.epochs[0]}, gatewaytest.Key("r3"), gatewaytest.Key("r4"))
			must(0, store.Save())
			if v, err := r.Verify(must(receipt.LoadTrust(dir))); !errors.Is(err, want) {
				t.Errorf("%s, with the cluster.toml of epoch %d: %+v, %v", keys, epoch, v, err)
			}
		}
	}
}
