package node

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/sim/vtime"
)

const largeState = 32 << 20

// large is an application whose state is written in more than a moment.
type large struct{ locked }

func (l *large) Deliver(batch []app.Record) [][]byte {
	results := l.locked.Deliver(batch)
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.state) < largeState {
		l.state = append(bytes.Repeat([]byte("state "), largeState/6+1), l.state...)
	}
	return results
}

// TestStateIsWrittenAhead: before a replica votes for a change its state is on the disk; that is no checkpoint, and the
// next one, which is written over it, is right.
func TestStateIsWrittenAhead(t *testing.T) { vtime.Test(t, testStateIsWrittenAhead) }

func testStateIsWrittenAhead(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	a := new(large)
	n := c.open(1, a, Options{Check: true})
	c.runAll(3, 1)
	if n.checkpoints.Ahead(0) {
		t.Error("it votes before its state is written")
	}
	if !n.checkpoints.Ahead(patience) || !n.checkpoints.Ahead(0) {
		t.Fatalf("the state is not written: %s", c.logs[0])
	}
	folder := filepath.Join(c.config(1).Dir, checkpoints.Directory)
	files, err := os.ReadDir(folder)
	if err != nil || len(files) != 1 || len(n.checkpoints.Store().List()) != 0 {
		t.Fatalf("%v: %v in %s", err, files, folder)
	}
	c.runAll(3, 1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	made, err := n.Seal(ctx)
	if err != nil {
		t.Fatal(err)
	}
	state, err := io.ReadAll(n.checkpoints.Store().Find(made.Digest).Application())
	if err != nil || string(state) != a.content() {
		t.Errorf("%v: the checkpoint has %d bytes of %d", err, len(state), len(a.content()))
	}
	if files, _ = os.ReadDir(folder); len(files) != 1 || filepath.Ext(files[0].Name()) != ".ckpt" {
		t.Errorf("there are %v", files)
	}
}

// TestNothingIsWrittenAhead: an application that has no snapshot just now keeps nobody from voting.
func TestNothingIsWrittenAhead(t *testing.T) { vtime.Test(t, testNothingIsWrittenAhead) }

func testNothingIsWrittenAhead(t *testing.T) {
	c := newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	n := c.open(1, &saved{err: app.ErrNoSnapshot}, Options{Check: true})
	if !n.checkpoints.Ahead(patience) { // and before anything was executed
		t.Fatal("it does not vote")
	}
	c = newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	n = c.open(1, &saved{err: app.ErrNoSnapshot}, Options{Check: true})
	if err := c.run(1, 1); err != nil {
		t.Fatal(err)
	}
	if !n.checkpoints.Ahead(patience) {
		t.Fatalf("it does not vote: %s", c.logs[0])
	}
}
