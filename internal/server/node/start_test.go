package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/transport"
)

// TestCopyOfKeysStaysOne: the folder of a replica is made anew from a copy of its keys. Nobody answers its first start.
// That has begun a log, but the next start knows no better than the first what the replica has signed.
func TestCopyOfKeysStaysOne(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, testCopyOfKeysStaysOne)
}

func testCopyOfKeysStaysOne(t *testing.T) {
	c := durableCluster(t)
	if err := c.config(1).Begun(); err != nil {
		t.Fatal(err)
	}
	for start := range 3 {
		asked := make(chan host.Memory, 1)
		c.hooks.CheckState = func(ctx context.Context, m host.Memory) bool {
			asked <- m
			if start < 2 {
				<-ctx.Done()
			}
			return true
		}
		c.open(1, echo, Options{})
		if m := <-asked; m.New || m.Said != 0 {
			t.Errorf("start %d: the replica is new: %t; it remembers to have said %d", start+1, m.New, m.Said)
		}
		if start == 2 {
			wait.For(t, func() error {
				if c.nodes[0].Uncertain() {
					return errors.New("it still doubts")
				}
				return nil
			})
		}
		c.nodes[0].CloseNow()
	}
	c.hooks.CheckState = func(_ context.Context, m host.Memory) bool {
		if !m.New {
			t.Error("what the folder has seen since is not known to be everything")
		}
		return true
	}
	c.open(1, echo, Options{})
}

// TestJoiningWhileAsking checks that a replica without the state of a later epoch counts as joining from its start, so
// that it refuses updates instead of holding them during the transfer. In the first epoch, no state is missing.
func TestJoiningWhileAsking(t *testing.T) {
	for _, later := range []bool{false, true} {
		vtime.Run(t, fmt.Sprint("later=", later), func(t *testing.T) {
			c := durableCluster(t)
			c.hooks.CheckState = func(ctx context.Context, _ host.Memory) bool {
				<-ctx.Done()
				return true
			}
			cfg := c.config(1)
			if later {
				cfg.Cluster.Epoch, cfg.Cluster.Survivors = 2, [32]byte{1}
			}
			n, err := startNode(cfg, echo, Options{Transport: c.net.Endpoint(1)}, c.hooks)
			if err != nil {
				t.Fatal(err)
			}
			defer n.CloseNow()
			if phase := n.state.phase(); phase != asking || n.Joining() != later {
				t.Errorf("phase %d, joining %t; want phase %d, joining %t", phase, n.Joining(), asking, later)
			}
		})
	}
}

// TestTransitions: no phase is entered twice, and the core cannot run before the start is recorded.
func TestTransitions(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]phase{{replaying, running}, {asking, joining}, {asking, running}, {running, asking},
		{stopped, running}} {
		func() {
			s := newRunState(t.Context(), nil)
			s.current.Store(int32(c[0]))
			defer func() {
				if recover() == nil {
					t.Errorf("phase %d may follow phase %d", c[1], c[0])
				}
			}()
			s.transition(c[1])
		}()
	}
}

// TestDoubtBeforeItAsks: a node that stops before its check has passed signs nothing and stays uncertain, so that the
// next epoch repeats the check. If it stops during its replay, it does not testify either.
func TestDoubtBeforeItAsks(t *testing.T) { vtime.Test(t, testDoubtBeforeItAsks) }

func testDoubtBeforeItAsks(t *testing.T) {
	c := durableCluster(t)
	c.hooks.CheckState = func(ctx context.Context, _ host.Memory) bool {
		<-ctx.Done()
		return true
	}
	n := c.open(1, echo, Options{})
	n.CloseNow()
	if _, doubtful := n.Testimony(); !doubtful || !n.Uncertain() || n.Status().Counters.Signed > 0 || !c.config(1).New() {
		t.Errorf("after a stop during the check: doubtful %t, uncertain %t, %+v", doubtful, n.Uncertain(), n.Status())
	}

	// Open starts the transport last, so this fails only the reads of the replay.
	links := &startSignal{Transport: c.net.Endpoint(1)}
	defer vfs.Intercept(c.config(1).Dir, func(op vfs.Op) (func(), error) {
		if links.started.Load() && strings.HasSuffix(op.Path, ".log") {
			return nil, syscall.EIO
		}
		return nil, nil
	})()
	n, err := startNode(c.config(1), echo, Options{Transport: links}, c.hooks)
	if err != nil {
		t.Fatal(err)
	}
	n.CloseNow()
	if w, _ := n.Testimony(); w.Heard != nil || !n.Uncertain() {
		t.Errorf("after a stop during the replay: heard %v, uncertain %t", w.Heard, n.Uncertain())
	}
}

type startSignal struct {
	transport.Transport
	started atomic.Bool
}

func (s *startSignal) Start(h transport.Handler) error {
	s.started.Store(true)
	return s.Transport.Start(h)
}
