package preorder

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// event is so many updates that are executed, or submitted, at an instant. Then the replica has sent requests with
// so many updates each, and does the next thing by itself at due; 0: nothing is due.
type event struct {
	at                  clock.Instant
	executed, submitted int
	sent                []int
	due                 clock.Instant
}

// TestCoalescing: after a result, the first update of own clients waits for as many as had one, for coalescingWait at
// most.
func TestCoalescing(t *testing.T) {
	t.Parallel()
	const us = clock.Instant(time.Microsecond)
	for name, c := range map[string]struct {
		interval time.Duration
		events   []event
	}{
		"all come": {500 * time.Microsecond, []event{
			{at: 10_000 * us, executed: 3},
			{at: 10_100 * us, submitted: 1, due: 12_000 * us},
			{at: 10_300 * us, submitted: 2, sent: []int{3}},
		}},
		"one comes": {500 * time.Microsecond, []event{
			{at: 10_000 * us, executed: 3},
			{at: 10_100 * us, submitted: 1, due: 12_000 * us},
			{at: 12_000 * us, sent: []int{1}},
		}},
		"one that comes late": {500 * time.Microsecond, []event{
			{at: 10_000 * us, executed: 3},
			{at: 12_100 * us, submitted: 1, sent: []int{1}},
		}},
		"a client alone": {500 * time.Microsecond, []event{
			{at: 10_000 * us, executed: 1},
			{at: 10_100 * us, submitted: 1, sent: []int{1}},
		}},
		"more is executed meanwhile": {500 * time.Microsecond, []event{
			{at: 10_000 * us, executed: 3},
			{at: 10_100 * us, submitted: 1, due: 12_000 * us},
			{at: 11_900 * us, executed: 5, due: 12_100 * us},
			{at: 12_100 * us, sent: []int{1}},
		}},
		"more than fit a request": {500 * time.Microsecond, []event{
			{at: 10_000 * us, executed: 130},
			{at: 10_100 * us, submitted: 130, sent: []int{100}, due: 10_600 * us},
			{at: 10_600 * us, sent: []int{30}},
		}},
		"a busy origin gathers": {500 * time.Microsecond, []event{
			{at: 10_000 * us, submitted: 330, sent: []int{100, 100, 100}, due: 10_500 * us},
			{at: 10_500 * us, sent: []int{30}},
			{at: 11_500 * us, submitted: 1, due: 13_500 * us},
			{at: 13_400 * us, submitted: 1, due: 13_500 * us},
			{at: 13_500 * us, sent: []int{2}},
			{at: 20_000 * us, executed: 100},
			{at: 30_000 * us, submitted: 1, sent: []int{1}},
		}},
		"nothing is held up": {0, []event{
			{at: 10_000 * us, executed: 3},
			{at: 10_100 * us, submitted: 1, sent: []int{1}},
		}},
	} {
		checkEvents(t, name, c.interval, false, c.events)
	}
	checkEvents(t, "on shared CPUs, as many are gathered as are in flight", 500*time.Microsecond, true, []event{
		{at: 10_000 * us, submitted: 3, sent: []int{3}},
		{at: 11_000 * us, submitted: 2, due: 13_000 * us},
		{at: 12_000 * us, submitted: 1, sent: []int{3}},
		{at: 14_000 * us, submitted: 1, due: 16_000 * us},
		{at: 16_000 * us, sent: []int{1}},
	})
}

func checkEvents(t *testing.T, name string, interval time.Duration, sharedCPUs bool, events []event) {
	t.Helper()
	s := New(Config{Self: 1, Group: group.MustNew(1, 0), Incarnations: slices.Repeat([]uint32{1}, 4), UpdateBytes: 100,
		RequestBytes: 1000, RequestUpdates: 100, EagerBytes: 1000, InFlight: 64, Ahead: 200, PendingBytes: 1 << 20,
		Request: time.Hour, SharedCPUs: sharedCPUs})
	s.Resume(0, interval, 0, 0, 0, 0, 0) // after which the intervals of this start count
	for _, e := range events {
		var out effect.Output
		if e.executed > 0 {
			s.Executed(e.at, make(wire.Vector, 4), e.executed)
		}
		for range e.submitted {
			s.Submit(wire.Batch{{Seq: 1}})
		}
		s.Advance(e.at, &out)
		var sent []int
		for _, send := range out.Sends {
			sent = append(sent, len(send.Msg.(*wire.PreorderRequest).Updates))
		}
		due := s.Deadline() % clock.Never // 0: nothing is
		if !slices.Equal(sent, e.sent) || due != e.due {
			t.Errorf("%s: at %v requests of %d updates are sent, and the next is due at %v; want %d and %v", name,
				time.Duration(e.at), sent, time.Duration(due), e.sent, time.Duration(e.due))
		}
	}
}

// Fewer updates than Awaited change neither the output nor the deadline, and no request exceeds a limit.
func TestAwaited(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		number := func(name string, least, most int) int { return rapid.IntRange(least, most).Draw(t, name) }
		s := New(Config{Self: 1, Group: group.MustNew(1, 0), Incarnations: slices.Repeat([]uint32{1}, 4),
			UpdateBytes: 1000, RequestBytes: 1 << 16, RequestUpdates: number("updates", 1, 400), InFlight: 64,
			EagerBytes: number("bytes", 1000, 1<<16), Ahead: 200, PendingBytes: 1 << 20, Request: time.Millisecond,
			Certificate: func(payload []byte) bool { return len(payload) == 1000 }})
		s.cfg.SharedCPUs = rapid.Bool().Draw(t, "shared CPUs")
		s.flow.limit = number("window", 1<<10, 1<<20)
		const now = clock.Instant(time.Second)
		s.Executed(now, make(wire.Vector, 4), number("executed", 0, 100))
		s.coalescing.inFlight = number("in flight", 0, 2*busyUpdates)
		for range 30 {
			updates, bytes := s.Awaited()
			due := s.Deadline()
			for range number("submitted", 1, 20) {
				u := wire.Update{Client: wire.ClientID{1}, Seq: 1, Payload: make([]byte, number("payload", 0, 1000))}
				u.Sig[0] = byte(number("signed", 0, 1))
				s.Submit(wire.Batch{u})
				if updates, bytes = updates-1, bytes-len(u.Payload)-UpdateCost; s.isCertificate(u) {
					updates = 0
				}
			}
			var out effect.Output
			if s.Advance(now, &out); updates > 0 && bytes > 0 && (len(out.Sends) > 0 || s.Deadline() < due) {
				t.Fatalf("%d requests leave while %d updates and %d bytes are awaited", len(out.Sends), updates, bytes)
			}
			for _, send := range out.Sends {
				sent := wire.Batch(send.Msg.(*wire.PreorderRequest).Updates)
				certificates := len(sent) - len(slices.DeleteFunc(slices.Clone(sent), s.isCertificate))
				if len(sent) > s.cfg.RequestUpdates || sent.PayloadBytes() > s.payloadLimit() || certificates > 1 {
					t.Fatalf("a request has %d updates, %d bytes, %d certificates", len(sent), sent.PayloadBytes(), certificates)
				}
			}
		}
	})
}

// Both certificates are far within the other limits of a request.
func TestRequestHasOneCertificate(t *testing.T) {
	s := New(Config{Self: 1, Group: group.MustNew(1, 0), Incarnations: slices.Repeat([]uint32{1}, 4),
		UpdateBytes: 1000, RequestBytes: 1 << 16, RequestUpdates: 400, InFlight: 64, EagerBytes: 1 << 16, Ahead: 200,
		PendingBytes: 1 << 20, Request: time.Millisecond, Certificate: func(p []byte) bool { return len(p) == 1 }})
	for i, payload := range []string{"c", "update", "c"} {
		s.Submit(wire.Batch{{Client: wire.ClientID{1}, Seq: uint64(i + 1), Payload: []byte(payload)}})
	}
	var out effect.Output
	if s.Advance(clock.Instant(time.Second), &out); len(out.Sends) == 0 {
		t.Fatal("no request leaves")
	}
	if got := len(out.Sends[0].Msg.(*wire.PreorderRequest).Updates); got != 2 {
		t.Errorf("the first request has %d updates, want 2", got)
	}
}
