package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// contradictor says two things to the others, once, that no correct replica says both.
type contradictor struct {
	core.Machine
	seat WrapContext
	said bool
}

func (c *contradictor) Step(now clock.Instant, in core.Input, out *effect.Output) {
	c.Machine.Step(now, in, out)
	if c.said {
		return
	}
	c.said = true
	for at := range int64(2) {
		m := &wire.Summary{Number: 1 << 40, Time: at, Vector: make(wire.Vector, c.seat.Group.N())}
		out.Sends = append(out.Sends,
			effect.Send{To: c.seat.Group.Others(c.seat.Self), Class: wire.Bounded, Signed: c.seat.Sign(m)})
	}
}

// accuser shows everybody two messages of r1 that do not contradict each other, as a proof.
type accuser struct {
	core.Machine
	heard *wire.Envelope
	done  chan<- struct{}
}

func (a *accuser) Step(now clock.Instant, in core.Input, out *effect.Output) {
	a.Machine.Step(now, in, out)
	if in.Message == nil || in.Message.Sender != 1 || in.Message.Kind != wire.KindSummary || a.done == nil {
		return
	}
	if a.heard == nil || a.heard.Digest == in.Message.Digest {
		a.heard = in.Message
		return
	}
	nothing := &wire.Evidence{First: a.heard, Second: in.Message}
	out.Sends = append(out.Sends, effect.Send{To: group.SetOf(1), Class: wire.Bounded, Msg: nothing})
	close(a.done)
	a.done = nil
}

// putBack makes the folder of a replica what it was when saved was made.
func (c *cluster) putBack(id int, saved string) {
	c.tb.Helper()
	dir := c.config(id).Dir
	if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(saved)),
		os.Chmod(filepath.Join(dir, "replica.key"), 0o600)); err != nil {
		c.tb.Fatal(err)
	}
}

// excludes waits until a replica says why it is excluded, and that it takes no updates.
func (c *cluster) excludes(id int, why string) {
	c.tb.Helper()
	wait.For(c.tb, func() error {
		if _, err := c.submit(id, nil); !errors.Is(err, ErrExcluded) || !strings.Contains(fmt.Sprint(err), why) {
			return fmt.Errorf("%v, want that it is excluded: %s", err, why)
		}
		return nil
	})
	if s := c.nodes[id-1].Status(); !strings.Contains(s.Excluded, why) {
		c.tb.Errorf("its status says %q, want %q", s.Excluded, why)
	}
}

// TestConvictedKnows: a replica that the others have proven faulty says so, also after a start, and after one in a
// folder that knows nothing of it. What proves nothing is not believed.
func TestConvictedKnows(t *testing.T) { vtime.Test(t, testConvictedKnows) }

func testConvictedKnows(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := durableCluster(t)
	accused := make(chan struct{})
	c.open(3, echo, Options{Wrap: func(_ WrapContext, m core.Machine) core.Machine {
		return &accuser{Machine: m, done: accused}
	}})
	c.openAll()
	c.runAll(5, 1, 2, 3, 4)
	c.nodes[1].CloseNow()
	saved := filepath.Join(t.TempDir(), "saved")
	if err := os.CopyFS(saved, os.DirFS(c.config(2).Dir)); err != nil {
		t.Fatal(err)
	}
	c.open(2, echo, Options{Wrap: func(s WrapContext, m core.Machine) core.Machine {
		return &contradictor{Machine: m, seat: s}
	}})
	const why = "two conflicting PO-SUMMARYs"
	c.excludes(2, why)
	c.nodes[1].CloseNow()
	c.reopen(2)
	c.excludes(2, why)
	c.nodes[1].CloseNow()
	c.putBack(2, saved)
	c.open(2, echo, Options{Check: true})
	c.excludes(2, why)
	<-accused
	c.runAll(20, 1, 3, 4)
	if why := c.nodes[0].intake.exclusion(); why != "" {
		t.Errorf("r1 believes that it is excluded: %s", why)
	}
}

// TestForgetfulKnows: a replica whose folder was put back from a backup, and that no other has proven faulty, says why
// it is of no use, instead of letting its clients wait for ever.
func TestForgetfulKnows(t *testing.T) { vtime.Test(t, testForgetfulKnows) }

func testForgetfulKnows(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := durableCluster(t)
	c.openAll()
	c.nodes[1].CloseNow()
	saved := filepath.Join(t.TempDir(), "saved")
	if err := os.CopyFS(saved, os.DirFS(c.config(2).Dir)); err != nil {
		t.Fatal(err)
	}
	c.reopen(2)
	c.runAll(5, 2)
	c.nodes[1].CloseNow()
	c.putBack(2, saved)
	c.open(2, echo, Options{Check: true})
	c.excludes(2, "restored from a backup")
}

// waitingCore has a waiting update, and has executed five of its own requests.
type waitingCore struct {
	rules.Core
	sent uint64
}

func (waitingCore) Pending() (updates, bytes int)          { return 1, 0 }
func (c waitingCore) OwnRequests() (sent, executed uint64) { return c.sent, 5 }

// CLOCK has the period of the loop's tick, so a message can be in transit on every tick. The verdict must depend only
// on the request numbers.
func TestDetectRollback(t *testing.T) {
	for sent, want := range map[uint64]string{4: rolledBack, 5: "", 6: ""} {
		for _, hasOwnMessages := range []bool{false, true} {
			vtime.Run(t, fmt.Sprint(sent, hasOwnMessages), func(t *testing.T) {
				n := durableCluster(t).open(1, echo, Options{})
				n.CloseNow()
				watch := faultWatch{self: n.self, intake: n.intake}
				for range 5 {
					watch.detectRollback(waitingCore{sent: sent}, hasOwnMessages, 0)
				}
				if got := n.intake.exclusion(); got != want {
					t.Errorf("%d sent, message in transit %v: exclusion %q, want %q", sent, hasOwnMessages, got, want)
				}
			})
		}
	}
}
