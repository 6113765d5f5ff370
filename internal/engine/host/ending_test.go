package host

import (
	"errors"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// succession is one in which an update that says "decided" ends the epoch.
type succession struct{ unknown bool }

func (*succession) Ends(u *wire.Update, _ int64) (change [32]byte, ok bool) {
	return [32]byte{1}, string(u.Payload) == "decided"
}

func (*succession) Examine(*wire.Update) int { return 0 }

func (*succession) Claims([]byte) bool { return false }

func (*succession) Meant(payload []byte) bool { return string(payload) == "decided" }

func (s *succession) Carry(state *effect.State, change [32]byte) (*effect.State, error) {
	if s.unknown {
		return nil, errors.New("the change is not here")
	}
	next := *state
	next.Begins, next.Change = 2, change
	return &next, nil
}

// ends is a cluster of one replica, whose checkpoints are due after six ordinals, and what its stream has.
type ends struct {
	*alone
	next   *succession
	stream []string
	at     []uint64 // ordinals that were delivered
	last   *effect.State
	over   bool
	seq    uint64
	// refused is what was refused, but for what a delivery has left out.
	refused []effect.Refusal
}

// newEnds makes one under some rules. Under rules 1 a decision does not make a checkpoint due, so fillers are needed.
func newEnds(t *testing.T, number int) *ends {
	t.Helper()
	a := &alone{Host: newHostEvery(t, group.MustNew(0, 0), number, 0, 6), t: t, log: storagetest.InMemory(t), now: ms}
	e := &ends{alone: a, next: &succession{}}
	a.cfg.Next = e.next
	a.see = e.look
	return e
}

func (e *ends) look(out *Output) {
	for i := range out.Deliver {
		d := &out.Deliver[i]
		if !d.Quiet {
			e.at = append(e.at, d.Ordinal)
		}
		for _, u := range d.Updates {
			e.stream = append(e.stream, string(u.Payload))
		}
		if d.State != nil && d.State.Begins != 0 {
			e.last = d.State
		}
	}
	e.over, e.refused = e.over || out.Over, append(e.refused, out.Refused...)
}

// say submits an update and lets it be executed.
func (e *ends) say(what string) {
	e.seq++
	e.Step(e.now, submitted(e.seq, what))
	e.run()
}

// TestEndOfEpoch: after a decision the epoch ends at the next checkpoint that is due, and nothing of the decision, of
// fillers, or of what is executed later is in the stream. The replica may leave once that checkpoint is on disk and
// stable.
func TestEndOfEpoch(t *testing.T) {
	t.Parallel()
	e := newEnds(t, 1)
	for _, what := range []string{Filler, "one", "decided", "two", Filler} {
		e.say(what)
	}
	for e.last == nil && e.seq < 100 {
		e.say(Filler)
	}
	if e.last == nil || e.last.Change != [32]byte{1} || e.Ending().Cut != e.last.Ordinal {
		t.Fatalf("the epoch ends by %+v with the state %+v", e.Ending(), e.last)
	}
	e.say("too late")
	if want := []string{Filler, "one", "two"}; !slices.Equal(e.stream, want) || e.at[len(e.at)-1] != e.last.Ordinal {
		t.Errorf("the stream is %q, up to ordinal %d; want %q, up to %d", e.stream, e.at[len(e.at)-1], want, e.last.Ordinal)
	}
	if e.over {
		t.Fatal("it may leave although the last checkpoint is not there")
	}
	e.seq--
	if e.say("too late"); len(e.refused) > 0 {
		t.Errorf("updates that the next epoch may execute are refused: %+v", e.refused)
	}
	e.CheckpointWritten(e.now, e.last.Ordinal, wire.Digest{1})
	if e.run(); !e.over {
		t.Error("it may not leave, although everybody has the last checkpoint")
	}
}

// TestDecisionMakesCheckpointDue: under the newest rules nothing has to be executed after the decision before the epoch
// can end.
func TestDecisionMakesCheckpointDue(t *testing.T) {
	t.Parallel()
	e := newEnds(t, rules.Newest)
	e.say("one")
	if e.say("decided"); e.last == nil || e.Ending().Cut != e.Ending().Decided || e.last.Ordinal != e.Ending().Cut {
		t.Fatalf("the epoch ends by %+v with the state %+v", e.Ending(), e.last)
	}
	if e.say("two"); !slices.Equal(e.stream, []string{"one"}) {
		t.Errorf("the stream is %q", e.stream)
	}
}

// TestLastCheckpointFails: the checkpoint with which an epoch ends is made again until it is on disk, also if the
// change was not known here at first.
func TestLastCheckpointFails(t *testing.T) {
	t.Parallel()
	e := newEnds(t, 1)
	e.next.unknown = true
	e.say("decided")
	for e.Ending().Cut == 0 && e.seq < 100 {
		e.say(Filler)
	}
	e.now = e.now.Add(2 * tryAgain)
	if e.run(); e.last != nil {
		t.Fatal("a state is carried into an epoch that is not known")
	}
	e.next.unknown = false
	for range 3 {
		e.now = e.now.Add(2 * tryAgain)
		if e.run(); e.last == nil {
			t.Fatal("the last checkpoint is not made again")
		}
		e.CheckpointFailed(e.now, e.last.Ordinal)
		e.last = nil
	}
	e.now = e.now.Add(2 * tryAgain)
	e.run()
	e.CheckpointWritten(e.now, e.last.Ordinal, wire.Digest{1})
	if e.run(); !e.over {
		t.Error("it may not leave")
	}
}
