package main

import (
	"strings"
	"testing"

	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/proto/group"
)

// A replica confirms the certificate although another change has ended the epoch.
func TestRivalChangeIsNotCalledCommitted(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	if r := c.change("--out", c.path("rival.json"), "name=rival"); r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	rival, err := clusterdir.ReadChange(c.path("rival.json"))
	if err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	c.winner = rival
	c.mu.Unlock()
	r := c.change("limits.sessions=30000")
	if r.code == exitDone || strings.Contains(r.err, "the change is committed") ||
		!strings.Contains(r.err, "another change was committed first") {
		t.Errorf("exit %d\n%s", r.code, r.err)
	}
}
