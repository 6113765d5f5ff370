package primetest_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/lastrun"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/receipt"
)

// inMemory is a test whose cluster keeps its files below /m.
type inMemory struct{ testing.TB }

func (inMemory) TempDir() string { return "/m" }

// TestKillStopsAllWrites kills a replica whose checkpoint is about to be written.
func TestKillStopsAllWrites(t *testing.T) {
	disk := memfs.New("/m")
	defer vfs.Mount("/m", disk)()
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := primetest.New(inMemory{t}, newCounter)
		dir, begun := c.Dir(4), make(chan struct{})
		var once atomic.Bool
		disk.SetHook(func(op memfs.Op) error {
			if op.Kind == vfs.KindCreate && strings.HasPrefix(op.Path, dir+"/checkpoints") && !once.Swap(true) {
				close(begun)
				<-time.After(time.Millisecond)
			}
			return nil
		})
		add(t, c.Client(), 1)
		manager, key := c.Operator()
		go func() { _, _ = manager.Checkpoint(t.Context(), key) }()
		select {
		case <-begun:
		case <-time.After(time.Minute):
			t.Fatal("no checkpoint was begun")
		}
		synctest.Wait()
		disk.SetHook(func(op memfs.Op) error {
			if op.Kind.Mutates() && strings.HasPrefix(op.Path, dir) {
				t.Errorf("the killed replica writes: %+v", op)
			}
			return nil
		})
		c.Kill(4)
		<-time.After(time.Second)
		disk.SetHook(nil)
		if run, _ := lastrun.Read(dir); !run.Ended.IsZero() {
			t.Errorf("the killed replica has recorded its end: %+v", run)
		}
		c.Restart(4)
		wantTotal(t, c, 1, 4)
	})
}

func TestOperatorAndFollower(t *testing.T) { vtime.Test(t, testOperatorAndFollower) }

func testOperatorAndFollower(t *testing.T) {
	long(t)
	c := primetest.New(t, newCounter)
	manager, key := c.Operator()
	change := manage.Change{Edits: config.Edits{Settings: []string{"limits.sessions=20000"}}}
	if _, err := manager.Reconfigure(t.Context(), change, key); err != nil {
		t.Fatal(err)
	}
	f, first := c.Follower()
	result, err := f.Submit(t.Context(), []byte("5"))
	if err != nil || result.Epoch != 2 {
		t.Fatal(result, err)
	}
	if _, err := receipt.Get(t.Context(), result); err != nil {
		t.Error(err)
	}
	f, second := c.RestartFollower(f)
	if first.closes.Load() != 1 || second.dir != first.dir || second.total.Load() != 5 || f.Status().Received != 0 {
		t.Errorf("%d closes, total %d, %d bytes fetched", first.closes.Load(), second.total.Load(), f.Status().Received)
	}
}
