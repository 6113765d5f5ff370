package node

import (
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/transport"
)

// statusCounter counts the STATUS messages with the highest sequence number that a core has handled. It counts at most
// one in each interval, because the core answers a peer no more often.
type statusCounter struct {
	core.Machine
	interval time.Duration
	next     clock.Instant
	count    *atomic.Int64
}

func (s *statusCounter) Step(now clock.Instant, in core.Input, out *effect.Output) {
	s.Machine.Step(now, in, out)
	if in.Message == nil || now < s.next {
		return
	}
	if m, ok := in.Message.Msg.(*wire.Status); ok && m.Preorders[0].Seq == math.MaxUint64 {
		s.next = now.Add(s.interval)
		s.count.Add(1)
	}
}

// TestStatusCannotCrashReplicas checks that replicas keep ordering after r4 has sent each of them
// a STATUS that asks for help after the highest sequence number.
func TestStatusCannotCrashReplicas(t *testing.T) { vtime.Test(t, testStatusCannotCrashReplicas) }

func testStatusCannotCrashReplicas(t *testing.T) {
	const turns = 4 // replicas take turns to answer
	c := newCluster(t, 1, 0, nil)
	var handled [3]atomic.Int64
	for i := range handled {
		c.open(i+1, echo, Options{Wrap: func(_ WrapContext, m core.Machine) core.Machine {
			return &statusCounter{Machine: m, interval: c.config(i + 1).Node.Timing.Fetch, count: &handled[i]}
		}})
	}
	byzantine := c.open(4, echo, Options{})
	c.runAll(5, 1, 2, 3)
	m := &wire.Status{View: 1, Installed: 1, Oldest: 1, Help: true, Preorders: make(wire.Vector, 4),
		Held: make(wire.Vector, 4)}
	m.Preorders[0] = wire.Position{Incarnation: 1, Seq: math.MaxUint64}
	env := wire.NewEnvelope(byzantine.keyring.Header(4), m)
	env.Finish(wire.Proof{})
	wait.For(t, func() error {
		for id := 1; id <= 3; id++ {
			byzantine.net.Send(id, transport.Frame{Class: wire.Bounded, Source: 4, Yields: env.Kind.Yields(), Bytes: env.Raw})
		}
		for i := range handled {
			if err := c.nodes[i].Err(); err != nil {
				t.Fatalf("r%d has stopped: %v", i+1, err)
			}
			if count := handled[i].Load(); count < turns {
				return fmt.Errorf("r%d has handled %d messages", i+1, count)
			}
		}
		return nil
	})
	c.runAll(5, 1, 2, 3)
	c.agree(1, 2, 3)
}
