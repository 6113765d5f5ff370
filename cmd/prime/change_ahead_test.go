package main

import (
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/proto/group"
)

// TestReplicasThatJoinAhead: more replicas than the next epoch can wait for join by the change, before it is submitted.
func TestReplicasThatJoinAhead(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	edits, folder := []string{"f=2"}, ""
	for id := 5; id <= 7; id++ {
		folder = filepath.Join(t.TempDir(), fmt.Sprint("r", id))
		must(t, "keygen", "--dir", folder, "--id", fmt.Sprint(id), "--base-port", "7200")
		edits = append(edits, "--add-replica", filepath.Join(folder, fmt.Sprintf("r%d.public.toml", id)))
	}
	if r := c.change(edits...); r.code != exitFailed || !strings.Contains(r.err, "write the change to a file with --out") {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	file := c.path("more.json")
	r := c.change(append(edits, "--out", file)...)
	if want := "r7 is new: copy " + file; r.code != exitDone || !strings.Contains(r.out, want) || c.changes() > 0 {
		t.Fatalf("exit %d, want %q\n%s%s", r.code, want, r.out, r.err)
	}
	joined := decode[struct {
		Replica int `json:"replica"`
		clusterView
	}](t, must(t, "join", "--dir", folder, "--running", file, "--app=echo", "--preset=lan", "--json"))
	d, err := clusterdir.ReadChange(file)
	if err != nil {
		t.Fatal(err)
	}
	if digest := d.Change.Next.Digest(); joined.Replica != 7 || joined.Digest != hex.EncodeToString(digest[:]) {
		t.Errorf("joined as %+v", joined)
	}
	must(t, "config", "check", "--dir", folder)
}

// TestChangeAfterChange: a change waits until the one before has begun its epoch.
func TestChangeAfterChange(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	file := c.path("first.json")
	if r := c.change("limits.sessions=30000", "--out", file); r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	first, err := clusterdir.ReadChange(file)
	if err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	c.chain, c.ending = append(c.chain, first), 10 // answers
	c.mu.Unlock()
	r := c.change("limits.sessions=20000")
	if r.code != exitDone || !strings.Contains(r.err, "waiting for epoch 2") || c.now().Epoch != 3 {
		t.Errorf("exit %d in epoch %d\n%s%s", r.code, c.now().Epoch, r.out, r.err)
	}
}
