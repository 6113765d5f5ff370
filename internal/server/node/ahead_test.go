package node

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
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
// next one, which shares its blocks, is right.
func TestStateIsWrittenAhead(t *testing.T) { vtime.Test(t, testStateIsWrittenAhead) }

func testStateIsWrittenAhead(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	a := new(large)
	n := c.open(1, a, Options{Check: true})
	c.runAll(3, 1)
	if tried, err := try(t, n); err != nil || tried.Bytes < largeState {
		t.Fatalf("the state is not written: %+v, %v", tried, err)
	}
	folder := filepath.Join(c.config(1).Dir, checkpoints.Directory)
	files, err := os.ReadDir(folder)
	blocks, _ := os.ReadDir(filepath.Join(folder, "blocks"))
	if err != nil || len(files) != 1 || len(blocks) < 3 || len(n.checkpoints.Store().List()) != 0 {
		t.Fatalf("%v: %v and %d blocks in %s", err, files, len(blocks), folder)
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
	if files, _ = os.ReadDir(folder); len(files) != 2 || filepath.Ext(files[0].Name()) != ".ckpt" {
		t.Errorf("there are %v", files)
	}
}

// try runs the trial of a change that only begins another epoch.
func try(t *testing.T, n *Node) (checkpoints.Tried, error) {
	t.Helper()
	next := n.cfg.Cluster
	next.Epoch++
	d, err := reconfig.NewDocument(reconfig.Change{Cluster: next.ID, Epoch: next.Epoch, Before: n.cfg.Cluster.Digest(),
		Next: next, Until: reconfig.Forever, Operators: reconfig.Operators{Quorum: 1,
			Keys: []ed25519.PublicKey{gatewaytest.Key("alice").Public().(ed25519.PublicKey)}}})
	if err != nil {
		t.Fatal(err)
	}
	return n.checkpoints.Try(t.Context(), checkpoints.Trial{Change: d})
}

// An application without a snapshot fails the trial, also before the first update, and keeps executing.
func TestTrialNeedsASnapshot(t *testing.T) { vtime.Test(t, testTrialNeedsASnapshot) }

func testTrialNeedsASnapshot(t *testing.T) {
	c := newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	n := c.open(1, &saved{err: app.ErrNoSnapshot}, Options{Check: true})
	if _, err := try(t, n); !errors.Is(err, app.ErrNoSnapshot) {
		t.Fatalf("got %v, want app.ErrNoSnapshot", err)
	}
	c.runAll(1, 1)
}

// The last checkpoint of an application without snapshots has all records, so the trial writes those.
func TestTrialWritesTheHistory(t *testing.T) { vtime.Test(t, testTrialWritesTheHistory) }

func testTrialWritesTheHistory(t *testing.T) {
	c := newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	n := c.open(1, app.Func(func(r app.Record) []byte { return r.Payload }), Options{Check: true})
	c.runAll(20, 1)
	tried, err := try(t, n)
	if records := n.checkpoints.History().Size(); err != nil || records == 0 || int64(tried.Bytes) < records {
		t.Errorf("the trial wrote %d bytes for %d of records: %v", tried.Bytes, records, err)
	}
}
