package cluster

import (
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Cluster is one simulation run.
type Cluster struct {
	Seed    uint64
	Rand    *rand.Rand    // draws the durations of tasks; a mode may use it too
	Trace   io.Writer     // may be nil
	Timeout time.Duration // in real time; exceeding it is a violation; 0: no limit
	Network Network
	// StableAt is the end of the fault phase, in which a PacketNetwork is unreliable and some checkpoints fail.
	StableAt clock.Instant

	Now       clock.Instant
	Machines  []*Machine       // by Machine.Number
	Violation *check.Violation // the first one
	Transfers int              // checkpoints that replicas fetched from their peers

	queue   kernel.EventQueue
	aborted bool
}

// Epoch is one configuration of the cluster.
type Epoch struct {
	*driver.Setup
	Members []*Machine // by group.ID.Index
	History *History   // shared by all epochs from one reset of the cluster to the next
	View    uint64     // the highest that a correct replica has installed
}

// Stream returns a random stream of a seed. Draws from one stream do not affect the others.
func Stream(seed, number uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, number)) }

// At schedules an event. Events of the same instant run in the order in which they were scheduled.
func (c *Cluster) At(t clock.Instant, do func()) { c.queue.Push(kernel.Event{At: t, Do: do}) }

// After schedules an event relative to now.
func (c *Cluster) After(d time.Duration, do func()) { c.At(c.Now.Add(d), do) }

// Calendar is the time on a correct wall clock, in Unix nanoseconds.
func (c *Cluster) Calendar() int64 { return kernel.Calendar + int64(c.Now) }

// FaultPhase reports whether StableAt is still ahead.
func (c *Cluster) FaultPhase() bool { return c.Now < c.StableAt }

// Run handles events until done returns true or Fatalf is called. A panic is a violation.
func (c *Cluster) Run(done func() bool) {
	defer func() {
		if cause := recover(); cause != nil {
			c.Fatalf("a replica panics: %v", cause)
			c.Logf("%s", debug.Stack())
		}
	}()
	for began, events := time.Now(), 0; !c.aborted && !done(); events++ {
		switch {
		case len(c.queue.Heap) == 0:
			c.Fatalf("the simulation is stuck: no event is pending")
		case c.Timeout > 0 && events%4096 == 0 && time.Since(began) > c.Timeout:
			c.Fatalf("the simulation does not end within %v of real time", c.Timeout)
		case !c.Network.advance(c.queue.Heap[0].At):
			e, _ := c.queue.Pop()
			c.Now = e.At
			e.Do()
		}
	}
}

// Logf adds a line to the trace.
func (c *Cluster) Logf(format string, args ...any) {
	if c.Trace != nil {
		fmt.Fprintf(c.Trace, "%10.4f %s\n", time.Duration(c.Now).Seconds(), fmt.Sprintf(format, args...))
	}
}

// Errorf records a violation, unless there is one already. The run continues.
func (c *Cluster) Errorf(format string, args ...any) {
	if c.Logf("VIOLATION "+format, args...); c.Violation != nil {
		return
	}
	c.Violation = &check.Violation{Seed: c.Seed, At: time.Duration(c.Now), What: fmt.Sprintf(format, args...)}
	for _, m := range c.Machines {
		c.Logf("%s", m.Status())
	}
}

// Fatalf is Errorf, and ends the run after the current event.
func (c *Cluster) Fatalf(format string, args ...any) {
	c.aborted = true
	c.Errorf(format, args...)
}
