package node

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestSlowApplication: an application that takes nothing first costs its replica's own clients their service, then is given
// up; the protocol goes on at this replica too, and the application gets a prefix of the stream without a gap.
//
//make:test-race
func TestSlowApplication(t *testing.T) { vtime.Test(t, testSlowApplication) }

func testSlowApplication(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 1, 0, func(_ *config.Cluster, n *config.Node) { n.Queues.DeliverBytes, n.Queues.WatchBytes = 1<<20, 80<<10 })
	release := make(chan struct{})
	var seen []uint64
	slow := app.Func(func(r app.Record) []byte {
		<-release
		if len(seen) == 0 || seen[len(seen)-1] != r.Ordinal {
			seen = append(seen, r.Ordinal)
		}
		return nil
	})
	n := c.open(2, slow, Options{Check: true})
	c.openAll()
	var overloaded, behind atomic.Bool
	payload := make([]byte, 60<<10)
	ask := func() {
		switch _, err := c.submit(2, []byte("x")); {
		case errors.Is(err, ErrOverloaded):
			limitIs(t, err, "queues.deliver_bytes")
			overloaded.Store(true)
		case errors.Is(err, ErrApplication):
			behind.Store(true)
		case err != nil:
			t.Fatal(err)
		}
	}
	wait.For(t, func() error {
		var outcomes []<-chan reply.Reply
		for range 8 {
			outcome, err := c.submit(1, payload)
			if err != nil {
				t.Fatal(err)
			}
			outcomes = append(outcomes, outcome)
		}
		for _, outcome := range outcomes {
			if r := <-outcome; r.Refused != 0 {
				t.Fatalf("%+v", r)
			}
		}
		ask()
		if s := n.Status(); !behind.Load() || int(s.Application.MissedRecords)*len(payload) < 5<<20 { // or it resumes
			return fmt.Errorf("the application is not behind: %+v", s.Application)
		}
		return nil
	})
	if !overloaded.Load() {
		t.Error("the replica's own clients were never told that it is overloaded")
	}
	c.runAll(20, 1, 3, 4)
	c.agree(1, 2, 3, 4)
	s := n.Status()
	if want := fmt.Sprintf("application-behind: missed from ordinal %d", s.Application.MissedFrom); s.State != want {
		t.Errorf("state %q, want %q", s.State, want)
	}
	if s.Application.MissedFrom < 2 || s.Application.MissedRecords == 0 {
		t.Errorf("%+v", s.Application)
	}
	close(release)
	wait.Until(t, "the backlog is executed", func() bool { return n.deliver.Plan().Phase == recovery.Needing })
	if uint64(len(seen)) != s.Application.MissedFrom-1 || seen[0] != 1 || seen[len(seen)-1] != s.Application.MissedFrom-1 {
		t.Errorf("the application got %d ordinals, up to %d; it misses those from %d on", len(seen), seen[len(seen)-1],
			s.Application.MissedFrom)
	}
	wantDraining(t, n)
}

// wantDraining drains a node. A failed application hides the drain in its state, but a stopping leader must see it.
func wantDraining(t *testing.T, n *Node) {
	t.Helper()
	want := StateDraining
	if n.deliver.Standing().State == delivery.Failed {
		want = n.State()
	}
	if err := n.Drain(t.Context()); err != nil || n.State() != want || !n.Draining() {
		t.Errorf("after Drain: state %q, draining %v, error %v", n.State(), n.Draining(), err)
	}
}

// TestDefectiveApplication: an application that breaks its contract ends its replica, which says why, and nobody waits for it.
func TestDefectiveApplication(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, kind := range []struct {
		name, says string
		app        app.Application
	}{
		{"panic", "the application panicked: test", app.Func(func(app.Record) []byte { panic(errTest) })},
		{"results", "must return one for each", wrong{}},
	} {
		vtime.Run(t, kind.name, func(t *testing.T) {
			c := newCluster(t, 1, 0, nil)
			n := c.open(3, kind.app, Options{Check: true})
			c.openAll()
			c.runAll(20, 1, 2, 4)
			select {
			case <-n.Done():
			case <-time.After(patience):
				t.Fatalf("the replica goes on: %s", n.State())
			}
			if err := n.Err(); !errors.Is(err, ErrCrashed) || !strings.Contains(err.Error(), kind.says) {
				t.Errorf("%v, want ErrCrashed and %q", err, kind.says)
			}
			s := n.Status()
			if !strings.HasPrefix(s.State, StateCrashed+": ") || !strings.Contains(s.State, kind.says) || strings.Contains(s.State, "\n") ||
				s.Application.MissedFrom != 1 {
				t.Errorf("%q %+v", s.State, s.Application)
			}
			if _, err := c.submit(3, nil); !errors.Is(err, ErrApplication) {
				t.Errorf("update: %v, want ErrApplication", err)
			}
			if err := n.Close(); err != nil {
				t.Error(err)
			}
			c.runAll(20, 1, 2, 4)
		})
	}
}

// wrong is an application that returns too few results.
type wrong struct{}

func (wrong) Deliver(batch []app.Record) [][]byte { return make([][]byte, len(batch)-1) }

// TestAbsentApplication: an end neither waits for an application that is not there, if nothing of its own clients needs it,
// nor leaves its goroutine behind.
func TestAbsentApplication(t *testing.T) { vtime.Test(t, testAbsentApplication) }

func testAbsentApplication(t *testing.T) {
	c := newCluster(t, 1, 0, func(_ *config.Cluster, n *config.Node) { n.Timing.Drain = patience })
	n := c.open(2, &absent{end: make(chan struct{})}, Options{})
	c.openAll()
	c.runAll(20, 1, 3, 4)
	c.agree(1, 2, 3, 4)
	if a := n.Status().Application; a.Ordinal != 0 || a.BacklogBytes == 0 {
		t.Errorf("%+v", a)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
	if s := n.State(); s != StateClosed {
		t.Errorf("state %q", s)
	}
	if log := c.logs[1].String(); strings.Contains(log, "failed") {
		t.Errorf("log: %s", log)
	}
}

// absent is an application that waits until it is interrupted.
type absent struct{ end chan struct{} }

func (a *absent) Deliver([]app.Record) [][]byte { <-a.end; return nil }
func (a *absent) Interrupt()                    { close(a.end) }

// A replica whose application waits for a state accepts a checkpoint request, but no update along with it.
func TestCheckpointRequestOfAWaitingApplication(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 0, nil)
		n := c.open(1, echo, Options{})
		request, update := c.ownUpdate(1, []byte(host.CheckpointRequest)), c.update(1, []byte("x"))
		for _, standing := range []delivery.Standing{{State: delivery.Waiting}, {Withheld: true}} {
			if err := n.checkBatch(wire.Batch{request}, &standing); err != nil {
				t.Errorf("%+v: the request is refused: %v", standing, err)
			}
			if err := n.checkBatch(wire.Batch{request, update}, &standing); !errors.Is(err, ErrApplication) {
				t.Errorf("%+v: a batch with an update gets %v", standing, err)
			}
		}
	})
}
