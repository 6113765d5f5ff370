package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/transport"
)

// forgetful is a cluster that keeps little history and makes checkpoints often.
func forgetful(t *testing.T, change func(*config.Node)) *cluster {
	return newCluster(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.History, c.Limits.CheckpointOrdinals = 16, 16, 16
		if change != nil {
			change(n)
		}
	})
}

// saved is an application that the replicas transfer.
type saved struct {
	state []byte
	err   error
}

func (s *saved) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i := range batch {
		s.state = append(s.state, batch[i].Payload...)
		results[i] = bytes.Clone(s.state)
	}
	return results
}

func (s *saved) Snapshot() (app.Snapshot, error) { return app.Bytes(bytes.Clone(s.state)), s.err }

func (s *saved) Restore(from io.Reader) (err error) {
	s.state, err = io.ReadAll(from)
	return err
}

// locked is an application that a test may look at.
type locked struct {
	mu sync.Mutex
	saved
}

func (l *locked) Deliver(batch []app.Record) [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.saved.Deliver(batch)
	results := make([][]byte, len(batch))
	for i := range batch {
		results[i] = batch[i].Payload
	}
	return results
}

func (l *locked) content() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.state)
}

// forget has r1, r2 and r3 execute so much that none of them holds the first ordinals any more. They drop those when
// they execute something after a stable checkpoint.
func (c *cluster) forget(t *testing.T) {
	t.Helper()
	sink := c.net.Endpoint(4) // or what is sent to r4 would wait for it, and tell it everything
	if err := sink.Start(func(int, transport.Class, []byte) {}); err != nil {
		t.Fatal(err)
	}
	defer sink.Close()
	for c.nodes[0].Status().Executed < 100 && !t.Failed() {
		c.runAll(10, 1, 2, 3)
	}
	wait.For(t, func() error {
		for _, n := range c.nodes[:3] {
			if s := n.Status(); s.Checkpoints.Stable < 64 {
				return fmt.Errorf("%+v, executed %d", s.Checkpoints, s.Executed)
			}
		}
		return nil
	})
	c.runAll(10, 1, 2, 3)
}

// TestStateTransfer: a replica that was away until no one held what it missed takes over a checkpoint: its stream goes
// on with the count and the digest of the others, and its application with their state.
//
//make:test-race
func TestStateTransfer(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, func(t *testing.T) {
		c := forgetful(t, func(n *config.Node) { n.Transfer.Strategy = config.StrategyLatency }) // accepted, and ignored
		apps := make([]*locked, 4)
		for i := range 3 {
			apps[i] = new(locked)
			c.open(i+1, apps[i], Options{Check: true})
		}
		c.forget(t)
		apps[3] = new(locked)
		away := c.open(4, apps[3], Options{Check: true})
		c.runAll(20, 1, 2, 3)
		wait.For(t, func() error {
			s := away.Status()
			if s.Checkpoints.Restored == 0 || s.Ordinal < c.nodes[0].Status().Ordinal {
				return fmt.Errorf("%s %+v %+v at %d of %d\n%s",
					s.State, s.Checkpoints, s.Transfer, s.Ordinal, c.nodes[0].Status().Ordinal, c.logs[3])
			}
			return nil
		})
		c.runAll(20, 1, 2, 3) // with so little history r4 may be left behind again, and miss results of its own
		c.settle(1, 1, 2, 3, 4)
		wait.For(t, func() error {
			for i := range apps {
				if apps[i].content() != apps[0].content() {
					return fmt.Errorf("the application of r%d has %d bytes of %d",
						i+1, len(apps[i].content()), len(apps[0].content()))
				}
			}
			return nil
		})
		if s := away.Status(); s.Oldest <= 1 || s.Delivered < s.Ordinal || s.Application.Way != "engine" {
			t.Errorf("%+v", s)
		}
	})
}

// TestTransferPointsInCluster: the same for applications of their own way: the transfer point is ordered, and what
// comes after it is what the others see.
func TestTransferPointsInCluster(t *testing.T) { vtime.Test(t, testTransferPointsInCluster) }

func testTransferPointsInCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := forgetful(t, nil)
	h := &meeting{states: map[app.Position]string{}}
	open := func(id int) { c.open(id, &resident{meeting: h, self: id}, Options{Check: true}) }
	for id := range 3 {
		open(id + 1)
	}
	c.forget(t)
	open(4)
	c.runAll(20, 1, 2, 3)
	wait.For(t, func() error {
		s := c.nodes[3].Status()
		if s.State != StateRunning || s.Checkpoints.Restored == 0 || s.Application.Ordinal < c.nodes[0].Status().Ordinal {
			return fmt.Errorf("%s: %+v %+v at %d of %d\n%s",
				s.State, s.Checkpoints, s.Application, s.Ordinal, c.nodes[0].Status().Ordinal, c.logs[3])
		}
		return nil
	})
	c.runAll(20, 1, 2, 3)
	c.settle(1, 1, 2, 3, 4)
	wait.For(t, h.differ)
	if h.gaps == 0 {
		t.Error("r4 had no gap")
	}
}

// meeting is where residents meet.
type meeting struct {
	mu      sync.Mutex
	states  map[app.Position]string
	now     [5]string
	gaps    int
	changed sync.Cond
}

func (m *meeting) differ() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id := 2; id <= 4; id++ {
		if m.now[id] != m.now[1] {
			return fmt.Errorf("r%d has %d bytes, r1 %d", id, len(m.now[id]), len(m.now[1]))
		}
	}
	return nil
}

// resident is an application of its own way, whose state is the payloads.
type resident struct {
	meeting *meeting
	self    int
}

func (r *resident) Deliver(batch []app.Record) [][]byte {
	r.meeting.mu.Lock()
	defer r.meeting.mu.Unlock()
	results := make([][]byte, len(batch))
	for i := range batch {
		r.meeting.now[r.self] += string(batch[i].Payload)
		results[i] = batch[i].Payload
	}
	return results
}

func (r *resident) Reset(uint32) {}

func (r *resident) Gap(after, next app.Position) {
	r.meeting.mu.Lock()
	defer r.meeting.mu.Unlock()
	r.meeting.gaps++
}

func (r *resident) TransferPoint(at app.Position, requester int) error {
	m := r.meeting
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changed.L = &m.mu
	if requester != r.self {
		m.states[at] = m.now[r.self]
		m.changed.Broadcast()
		return nil
	}
	for m.states[at] == "" {
		m.changed.Wait()
	}
	m.now[r.self] = m.states[at]
	return nil
}

// TestNoWayInCluster: an application that has no way to what it misses fails and says why; its replica orders on.
func TestNoWayInCluster(t *testing.T) { vtime.Test(t, testNoWayInCluster) }

func testNoWayInCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := forgetful(t, nil)
	for id := range 3 {
		c.open(id+1, echo, Options{Check: true})
	}
	c.forget(t)
	away := c.open(4, echo, Options{Check: true})
	c.runAll(20, 1, 2, 3)
	wait.For(t, func() error {
		if s := away.Status(); !strings.HasPrefix(s.State, StateApplicationFailed) || s.Ordinal < c.nodes[0].Status().Ordinal {
			return errors.New(s.State + c.logs[3].String())
		}
		return nil
	})
	if !strings.Contains(away.State(), "app.Snapshotter") {
		t.Error(away.State())
	}
	c.runAll(20, 1, 2)
	c.settle(1, 1, 2, 3, 4)
}

// other is another application than the rest of its cluster runs.
type other struct{ locked }

func (o *other) Snapshot() (app.Snapshot, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return app.Bytes(append([]byte("other"), o.state...)), nil
}

func (*other) String() string { return "app.kind = \"other\" of node.toml" }

// TestOtherApplication: a replica that runs another application than the rest stops at the first checkpoint, and says
// what it runs and what to do; the others go on.
func TestOtherApplication(t *testing.T) { vtime.Test(t, testOtherApplication) }

func testOtherApplication(t *testing.T) {
	c := forgetful(t, nil)
	for id := range 3 {
		c.open(id+1, new(locked), Options{Check: true})
	}
	odd := c.open(4, new(other), Options{Check: true})
	wait.For(t, func() error {
		c.runAll(10, 1, 2, 3)
		if s := odd.State(); !strings.HasPrefix(s, StateCrashed) {
			return errors.New(s)
		}
		return nil
	})
	for _, want := range []string{"app.kind = \"other\"", "with the same [app] section"} {
		if !strings.Contains(odd.State(), want) {
			t.Errorf("it says %q, want %q in it", odd.State(), want)
		}
	}
	c.runAll(10, 1, 2, 3)
	c.agree(1, 2, 3)
}
