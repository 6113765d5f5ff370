package reconfig_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// changes are so many, each for the epoch after the one before, or all for the same if alike.
func changes(t *testing.T, count int, alike bool) (all []*reconfig.Document) {
	t.Helper()
	running := cluster(t, 0, 0)
	for i := range count {
		c := next(running)
		c.Next.Limits.Sessions += i
		all = append(all, document(t, c))
		if !alike {
			running = all[i].Change.Next
		}
	}
	return all
}

// TestProposals: a change for which the replica has voted is kept until its epoch is over. While there are many, there
// is no vote for another one: whoever has the votes for the first can have that decided.
func TestProposals(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	chain := open(t, dir)
	const kept = 8
	all := changes(t, kept+1, true)
	for _, d := range all[:kept] {
		if err := chain.Propose(d, 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := chain.Propose(all[0], 0); err != nil {
		t.Errorf("the same again: %v", err)
	}
	named(t, "one more", chain.Propose(all[kept], until.UnixNano()), "votes: 8 changes have votes")
	for _, c := range []*reconfig.Chain{chain, open(t, dir)} {
		for i, d := range all {
			if found := c.Find(d.Digest()) != nil; found != (i < kept) {
				t.Errorf("change %d is there: %v", i, found)
			}
		}
	}
	if err := chain.Keep(all[kept]); err != nil {
		t.Errorf("what the cluster has decided: %v", err)
	}
	if names := files(t, dir); len(names) != kept+1 {
		t.Errorf("%v", names)
	}
	later := document(t, next(all[0].Change.Next))
	if err := errors.Join(chain.Keep(later), chain.Begin(all[0])); err != nil {
		t.Fatal(err)
	}
	if names := files(t, dir); len(names) != 2 {
		t.Errorf("%v", names)
	}
	for _, c := range []*reconfig.Chain{chain, open(t, dir)} {
		if c.Find(later.Digest()) == nil || c.Find(all[0].Digest()) == nil || c.Find(all[1].Digest()) != nil {
			t.Error("what is kept is not what is needed")
		}
	}
}

// TestProposalsExpire: what has expired by ordered time makes room.
func TestProposalsExpire(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	chain := open(t, dir)
	all := changes(t, 9, true)
	for _, d := range all[:8] {
		if err := chain.Propose(d, 0); err != nil {
			t.Fatal(err)
		}
	}
	if err := chain.Propose(all[8], until.UnixNano()+1); err != nil {
		t.Fatal(err)
	}
	if names := files(t, dir); len(names) != 1 {
		t.Errorf("%v", names)
	}
}

// TestOldChangesGo: changes that began epochs take so much room and no more, and what they said of the first epoch, and
// of resets, is remembered.
func TestOldChangesGo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := config.Config{Dir: dir}
	chain := open(t, dir)
	all := changes(t, 40, false)
	reconfig.Shrink(chain, 20*(all[0].Size()+2<<10))
	for i, d := range all {
		if err := chain.Begin(d); err != nil {
			t.Fatal(err)
		}
		cfg.Cluster = d.Change.Next
		if first := reconfig.FirstEpoch(cfg, chain); first != 1 {
			t.Fatalf("after change %d the stream began in epoch %d", i, first)
		}
	}
	lost := filepath.Join(dir, "epochs", "7.json") // removed, and back after a loss of power
	if err := os.WriteFile(lost, all[5].Encode(), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []*reconfig.Chain{chain, open(t, dir)} {
		kept := c.After(0)
		if len(kept) < 16 || len(kept) > 20 || kept[len(kept)-1].Digest() != all[39].Digest() {
			t.Errorf("%d changes are kept", len(kept))
		}
		for i, d := range all {
			found := c.Find(d.Digest())
			if (found != nil) != (i >= 40-len(kept)) || found != nil && found.Digest() != d.Digest() {
				t.Errorf("the lookup of change %d is wrong", i)
			}
		}
		if first := reconfig.FirstEpoch(cfg, c); first != 1 {
			t.Errorf("the stream began in epoch %d", first)
		}
	}
	if names := files(t, dir); len(names) > 21 {
		t.Errorf("%v", names)
	}
}

// files are those in the folder of changes.
func files(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(dir, "epochs"))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// TestBegin: epochs begin in order, each with one change, and are remembered.
func TestBegin(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	chain := open(t, dir)
	all := changes(t, 12, false)
	for _, d := range all[:11] {
		if err := chain.Begin(d); err != nil {
			t.Fatal(err)
		}
	}
	stranger := next(cluster(t, 0, 0))
	stranger.Epoch, stranger.Next.Epoch = 13, 13
	named(t, "a change of something else", chain.Begin(document(t, stranger)), "epoch 13 does not follow")
	if err := chain.Begin(all[4]); err != nil {
		t.Errorf("again: %v", err)
	}
	other := next(all[3].Change.Next)
	other.Next.Limits.Sessions += 5
	named(t, "another change", chain.Begin(document(t, other)), "another change has already begun epoch 6")
	for _, c := range []*reconfig.Chain{chain, open(t, dir)} {
		if later := c.After(5); len(later) != 7 || later[0].Digest() != all[4].Digest() || later[6].Change.Epoch != 12 {
			t.Errorf("%d changes after epoch 5", len(later))
		}
		if later := c.After(12); len(later) != 0 {
			t.Errorf("%d changes after the last epoch", len(later))
		}
	}
}

// TestDamagedChain: what the disk has lost of the past is said. What it has lost of proposals, others have.
func TestDamagedChain(t *testing.T) {
	t.Parallel()
	all := changes(t, 5, false)
	for name, x := range map[string]struct {
		damage func(dir string) error
		want   string // empty: the chain opens
	}{
		"a proposal in part": {damage: func(dir string) error {
			return os.Truncate(filepath.Join(dir, "proposed-1.json"), 100)
		}},
		"files of others": {damage: func(dir string) error {
			return os.WriteFile(filepath.Join(dir, "notes.json"), nil, 0o644)
		}},
		"what was being written": {damage: func(dir string) error {
			return os.WriteFile(filepath.Join(dir, "5.json.new"), []byte("{"), 0o644)
		}},
		"an epoch in part": {damage: func(dir string) error { return os.Truncate(filepath.Join(dir, "3.json"), 100) },
			want: "3.json: it is not a reconfiguration document"},
		"an epoch less": {damage: func(dir string) error { return os.Remove(filepath.Join(dir, "3.json")) },
			want: "the change that begins epoch 4 does not follow the one that began epoch 2"},
	} {
		dir := t.TempDir()
		chain := open(t, dir)
		for _, d := range all[:4] {
			if err := chain.Begin(d); err != nil {
				t.Fatal(err)
			}
		}
		if err := chain.Propose(all[4], 0); err != nil {
			t.Fatal(err)
		}
		if err := x.damage(filepath.Join(dir, "epochs")); err != nil {
			t.Fatal(err)
		}
		again, err := reconfig.OpenChain(dir)
		if x.want != "" {
			if err == nil || !strings.Contains(err.Error(), x.want) || !strings.Contains(err.Error(), "copy") {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if err != nil || len(again.After(1)) != 4 {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if err = again.Propose(all[4], 0); err != nil || open(t, dir).Find(all[4].Digest()) == nil {
			t.Errorf("%s: the proposal is not kept: %v", name, err)
		}
	}
}

// TestChainWithoutRoom: a change that cannot be written does not count as kept.
func TestChainWithoutRoom(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	chain := open(t, dir)
	if err := os.WriteFile(filepath.Join(dir, "epochs"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	d := changes(t, 1, false)[0]
	for _, err := range []error{chain.Propose(d, 0), chain.Begin(d)} {
		if err == nil || !strings.Contains(err.Error(), "must be writable and have free space") {
			t.Errorf("%v", err)
		}
	}
	if chain.Find(d.Digest()) != nil || len(chain.After(0)) != 0 {
		t.Error("it is there")
	}
	if _, err := reconfig.OpenChain(dir); err == nil {
		t.Error("a file was taken for the folder")
	}
}

// TestFormer: the configuration before the first change is kept, so that people can be told what that made different.
func TestFormer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	running := cluster(t, 0, 0)
	if err := os.WriteFile(filepath.Join(dir, config.ClusterFile), running.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	chain := open(t, dir)
	for _, d := range changes(t, 2, false) {
		if err := chain.Begin(d); err != nil {
			t.Fatal(err)
		}
		if reconfig.Began(dir, d).IsZero() {
			t.Errorf("nobody knows when epoch %d began", d.Change.Epoch)
		}
	}
	if was, err := config.LoadCluster(reconfig.Former(dir)); err != nil || was.Digest() != running.Digest() {
		t.Errorf("%v", err)
	}
	if all := open(t, dir).After(0); len(all) != 2 || reconfig.Linked(all, all[1].Change.Next) != nil ||
		reconfig.Linked(all, running) == nil {
		t.Errorf("%d changes", len(all))
	}
	if who := document(t, next(running), "alice").Signers(); len(who) != 1 || !who[0].Equal(key("alice").Public()) {
		t.Errorf("signed by %x", who)
	}
}
