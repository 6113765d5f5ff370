package host

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestPatience: a PONG waits as long as the longest promise had to wait for the disk. Time in which the replica itself
// stood still in the middle of a commit is none of the disk's.
func TestPatience(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what  string
		awake bool // the host is called in time while the commit is under way
		least clock.Instant
		most  clock.Instant
	}{
		{"the disk is slow", true, 3000 * ms, 3000 * ms},
		{"the machine stands still", false, 0, 1000 * ms}, // it had asked to be woken after a second at the latest
	} {
		h, log := newHost(t, rules.Newest, 0), storagetest.InMemory(t)
		submit(h, ms, 1)
		w := h.Flush(ms).Write
		for c.awake && h.Deadline() < 3001*ms {
			now := h.Deadline()
			h.Wake(now)
			h.Flush(now)
		}
		carryOut(t, log, w)
		h.Written(3001*ms, log.Extent(), nil)
		h.Flush(3001 * ms)
		if got := clock.Instant(h.Patience()); got < c.least || got > c.most {
			t.Errorf("%s for three seconds: a PONG waits %v", c.what, h.Patience())
		}
	}
}

// TestSlowCommitDoesNotDelayLaterPongs checks that a slow commit delays PONGs only where that can raise the shortest
// round trip: to a peer that has had none in the view.
func TestSlowCommitDoesNotDelayLaterPongs(t *testing.T) {
	t.Parallel()
	var j journal
	now := ms
	for i, step := range []struct {
		commit time.Duration // a wait for the disk before the PING
		view   uint64
		peer   group.ID
		want   time.Duration
	}{
		{10 * time.Millisecond, 1, 2, 10 * time.Millisecond},
		{400 * time.Millisecond, 1, 2, 10 * time.Millisecond},
		{0, 1, 3, 400 * time.Millisecond},
		{0, 1, 2, 10 * time.Millisecond},
		{0, 2, 2, 400 * time.Millisecond},
		{0, 2, 2, 400 * time.Millisecond},
	} {
		j.waits.note(now, step.commit)
		j.hold(now, &effect.Send{To: group.SetOf(step.peer), Msg: &wire.Pong{View: step.view, Dest: step.peer}})
		due := j.answerable()
		if early := j.answer(due-1, nil); len(early) != 0 || len(j.answer(due, nil)) != 1 || due.Sub(now) != step.want {
			t.Fatalf("PONG %d is due after %v, want %v; %d left early", i+1, due.Sub(now), step.want, len(early))
		}
		now = due
	}
}
