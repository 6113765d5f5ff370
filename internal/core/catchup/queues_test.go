package catchup

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// heldRequests are requests of r2, by sequence number.
type heldRequests map[uint64]*wire.Envelope

func (h heldRequests) Held(origin group.ID, seq uint64) *wire.Envelope {
	if origin != 2 {
		return nil
	}
	return h[seq]
}

// r4 holds all but the last of 30 requests, and for that one a conflicting request.
func TestHeldRequestsAreNotTransferred(t *testing.T) {
	t.Parallel()
	p := newPast(10, 3, 100_000)
	r := newRace(t, p)
	r.held = heldRequests{30: say(2, &wire.PreorderRequest{Seq: 30})}
	for k := range uint64(29) {
		r.held[k+1] = p.ordinals[k/3].Requests[k%3].Request
	}
	if r.run(10, time.Minute); r.executed != 10 || r.frames != 2 {
		t.Errorf("%d ordinals took %d segments, want 10 and 2", r.executed, r.frames)
	}
}

// The history fills 16 answers. They are slow on the links, or wait in the replica's own queues.
func TestSlowAnswersAreNotRequestedTwice(t *testing.T) {
	t.Parallel()
	p := newPast(32, 1, 100_000)
	for _, c := range []struct {
		late, unread time.Duration
		most         int
	}{{4 * fetch, 0, 19}, {30 * fetch, 30 * fetch, 16}} {
		r := newRace(t, p)
		r.r4.SetUnread(c.unread)
		for _, h := range r.helpers {
			h.late = c.late
		}
		r.run(32, time.Minute)
		if asked := r.asked[1] + r.asked[2] + r.asked[3]; r.executed != 32 || asked > c.most {
			t.Errorf("%+v: %d ordinals took %d questions", c, r.executed, asked)
		}
	}
}

// A standing queue is bypassed by the outline, and holds one segment at a time.
func TestAnswersFollowTheSendQueue(t *testing.T) {
	t.Parallel()
	p := newPast(10, 1, 1)
	s := New(Config{Self: 1, Group: group.MustNew(1, 0), Fetch: fetch})
	s.SetUnsent(4, time.Second)
	var out effect.Output
	start := clock.Instant(time.Minute)
	s.OnOutlineAsk(start, say(4, &wire.OutlineAsk{To: 10}), p, &out)
	if last := out.Sends[len(out.Sends)-1]; last.Msg.Kind() != wire.KindOutline || last.Class != wire.Bounded {
		t.Errorf("the answer is a %s of class %s", last.Msg.Kind(), last.Class)
	}
	for now := start; now < start.Add(3*time.Second); now = now.Add(fetch) {
		s.Serve(now, p, &out)
		s.OnSegmentAsk(now, say(4, &wire.SegmentAsk{To: 10}), p, &out)
	}
	if got := len(slices.DeleteFunc(out.Sends, func(s effect.Send) bool { return s.Class != wire.Recon })); got != 3 {
		t.Errorf("%d segments are sent in 3 s, want 3", got)
	}
}
