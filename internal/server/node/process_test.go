package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestProcessWithoutMemory: an application process that keeps nothing is killed and started again while its replica
// goes on, before there is a checkpoint and later: it gets the newest state and what followed that, and its replica
// answers.
func TestProcessWithoutMemory(t *testing.T) { vtime.Test(t, testProcessWithoutMemory) }

func testProcessWithoutMemory(t *testing.T) {
	c := forgetful(t, nil)
	right := new(barred)
	c.open(1, right, Options{Check: true})
	for id := 2; id <= 3; id++ {
		c.open(id, new(barred), Options{Check: true})
	}
	folder := filepath.Join(c.Dir, "r4")
	info := appsocket.Info{Replica: 4, Cluster: c.config(4).Cluster.ID, Epoch: 1}
	server := appsocket.New(info, slog.New(slog.NewTextHandler(c.logs[3], nil)))
	n := c.open(4, server, Options{Check: true})
	if err := server.Listen(folder, ""); err != nil {
		t.Fatal(err)
	}
	for _, updates := range []int{5, 200, 5} {
		ctx, kill := context.WithCancel(t.Context())
		process, ended := new(barred), make(chan error, 1)
		go func() {
			ended <- remote.Serve(ctx, filepath.Join(folder, appsocket.SocketName), process, remote.Options{})
		}()
		wait.For(t, func() error {
			if n.State() == StateRunning && server.Attached() && n.Status().Application.BacklogBytes == 0 {
				return nil
			}
			if n.Status().Checkpoints.Stable == 0 {
				return errors.New(n.State()) // more updates would make the first checkpoint
			}
			c.runAll(1, 1, 2, 3)
			return errors.New(n.State())
		})
		c.runAll(updates, 1, 2, 3)
		wait.For(t, func() error {
			if err := c.run(4, 1); err != nil {
				return err
			}
			return nil
		})
		c.settle(1, 1, 2, 3, 4)
		wait.For(t, func() error {
			if got, want := process.content(), right.content(); got != want {
				return fmt.Errorf("the process has %d bytes, and should have %d\n%s", len(got), len(want), c.logs[3])
			}
			return nil
		})
		kill()
		<-ended
	}
}

// single is an application that has one snapshot at a time, as a process of its own, and writes it when it has dealt
// with more records than there are between two checkpoints.
type single struct {
	barred
	change  sync.Cond
	dealt   int
	writing bool
	ended   bool
}

func (s *single) Deliver(batch []app.Record) [][]byte {
	results := s.barred.Deliver(batch)
	s.change.L.Lock()
	defer s.change.L.Unlock()
	s.dealt += len(batch)
	s.change.Broadcast()
	return results
}

func (s *single) Snapshot() (app.Snapshot, error) {
	s.change.L.Lock()
	defer s.change.L.Unlock()
	if s.writing {
		return nil, app.ErrNoSnapshot
	}
	s.writing = true
	taken, err := s.barred.Snapshot()
	return &late{taken, s, s.dealt + 100}, err
}

func (s *single) end() {
	s.change.L.Lock()
	defer s.change.L.Unlock()
	s.ended = true
	s.change.Broadcast()
}

// late is its snapshot.
type late struct {
	app.Snapshot
	of   *single
	when int // so many records have been dealt with
}

func (l *late) WriteTo(w io.Writer) (int64, error) {
	l.of.change.L.Lock()
	for l.of.dealt < l.when && !l.of.ended {
		l.of.change.Wait()
	}
	l.of.change.L.Unlock()
	return l.Snapshot.WriteTo(w)
}

func (l *late) Release() {
	l.of.change.L.Lock()
	defer l.of.change.L.Unlock()
	l.of.writing = false
}

// TestOneSnapshotAtATime: an application that cannot begin a snapshot before it has ended the last, and needs longer
// for one than it takes until the next checkpoint is due, goes on to make some.
//
//make:test-race
func TestOneSnapshotAtATime(t *testing.T) { vtime.Test(t, testOneSnapshotAtATime) }

func testOneSnapshotAtATime(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := forgetful(t, nil)
	for id := 1; id <= 3; id++ {
		c.open(id, new(barred), Options{Check: true})
	}
	slow := &single{change: sync.Cond{L: new(sync.Mutex)}}
	defer slow.end()
	n := c.open(4, slow, Options{Check: true})
	wait.For(t, func() error {
		c.runAll(10, 1, 2, 3)
		if s := n.Status().Checkpoints; s.Made < 4 {
			return fmt.Errorf("%+v at %d\n%s", s, n.Status().Ordinal, c.logs[3])
		}
		return nil
	})
}
