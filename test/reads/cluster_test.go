// Package reads runs followers beside real replica processes: their histories are judged, and their speed is measured.
package reads

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/proto/group"
)

// patience is how long a test waits for something that has to happen.
const patience = 3 * time.Minute

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newKey() ed25519.PrivateKey {
	_, key, err := ed25519.GenerateKey(nil)
	return must(key, err)
}

// start starts a cluster with the settings of prime init, except that any key may read. Its application is the store,
// whose result is how many updates it has had.
func start(t *testing.T, f, k int, change func(*procs.Options)) *procs.Cluster {
	t.Helper()
	program := proctest.Build(t, proctest.Prime)
	o := procs.Options{Command: []string{program}, Dir: filepath.Join(t.TempDir(), "c"), Group: group.MustNew(f, k),
		SecureClients: 20, Node: config.Local(), Limits: config.DefaultLimits(), Ready: patience, AnyReader: true}
	o.Node.App.Kind, o.Node.App.StoreBytes = "store", 4<<10
	if change != nil {
		change(&o)
	}
	c, err := procs.Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Stop)
	return c
}

// counter is the part of the store that is read: how many updates it has had.
type counter struct {
	count atomic.Uint64
	stop  sync.RWMutex // while a test holds it, the application stands still
}

func (c *counter) Deliver(batch []app.Record) [][]byte {
	c.stop.RLock()
	defer c.stop.RUnlock()
	for i := range batch {
		if batch[i].Update() {
			c.count.Add(1)
		}
	}
	return make([][]byte, len(batch))
}

func (c *counter) Snapshot() (app.Snapshot, error) { return nil, app.ErrNoSnapshot }

// Restore reads the store's snapshot: the number of its pages, that of its updates, and the pages.
func (c *counter) Restore(from io.Reader) error {
	var head [16]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return err
	}
	pages, err := io.Copy(io.Discard, from)
	if want := int64(binary.LittleEndian.Uint64(head[:])) << 12; err != nil || pages != want {
		return fmt.Errorf("%d bytes of pages, want %d: %w", pages, want, err)
	}
	c.count.Store(binary.LittleEndian.Uint64(head[8:]))
	return nil
}

// reader is a follower with its application.
type reader struct {
	*follow.Follower
	counter
	jumps atomic.Int64
}

// newReader opens a follower. liar is where it finds r1; empty: where that is.
func newReader(t *testing.T, c *procs.Cluster, liar string) *reader {
	t.Helper()
	r := &reader{}
	cfg := follow.Config{Cluster: c.Config, Key: newKey(), Dir: t.TempDir(), OnJump: func(uint64) { r.jumps.Add(1) }}
	if liar != "" {
		cfg.Cluster.Replicas = slices.Clone(cfg.Cluster.Replicas)
		cfg.Cluster.Replicas[0].ClientAddress = liar
	}
	var err error
	if r.Follower, err = follow.Open(within(t), cfg, &r.counter); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

// read is linearizable.
func (r *reader) read(ctx context.Context) (uint64, error) {
	err := r.Barrier(ctx)
	return r.count.Load(), err
}

// newClient connects the listed client with an index.
func newClient(t *testing.T, c *procs.Cluster, index int) *client.Client {
	t.Helper()
	cfg := client.FromCluster(c.Config, c.ClientKeys[index])
	cfg.Retry = 500 * time.Millisecond
	connected, err := client.Dial(within(t), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { connected.Close() })
	return connected
}

// increment returns the count after one more update.
func increment(ctx context.Context, c *client.Client) (uint64, error) {
	result, err := c.Submit(ctx, []byte("one more"))
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(result.Value), nil
}
