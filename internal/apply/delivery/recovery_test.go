package delivery

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/primebft/prime/internal/core/effect"
)

// TestComingBackOfApplications: whatever an application is given and when, with states that come and are too late, it misses nothing but what
// a state replaces, what it missed is counted, and what is held is bounded although it may never return.
func TestComingBackOfApplications(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		keep := rapid.IntRange(500, 20_000).Draw(t, "keep")
		r := NewRecords(1, 1, keep, 1000)
		var last, at, most uint64 // ordinals; most is that of the largest entry
		flight := uint64(0)
		var next turn
		most = uint64(entryBytes + 5*(recordBytes+100))
		stop := make(chan struct{})
		close(stop) // nobody waits
		wrong := rapid.Bool().Draw(t, "wrong")
		if wrong { // what state it has
			r.abandon()
		}
		for range rapid.IntRange(1, 400).Draw(t, "steps") {
			switch rapid.IntRange(0, 10).Draw(t, "step") {
			case 0: // a state comes
				to := rapid.Uint64Range(0, last).Draw(t, "state")
				if flight == 0 && r.expect(to) {
					if to <= at && !wrong {
						t.Fatalf("the state as of %d, and it has %d", to, at)
					}
					if rapid.Bool().Draw(t, "soon") && !r.follow(&Checkpoint{Due: &Due{State: &effect.State{Ordinal: to}, Records: 1}}) {
						t.Fatal("it does not follow")
					}
				}
			case 1:
				if flight == 0 {
					r.resume()
				}
			case 10: // it starts again without a state
				if flight > 0 && rapid.Bool().Draw(t, "dealt with") {
					r.ack(flight)
					at = flight
				}
				flight = 0
				r.restart()
				if wrong = !r.nextForApp(stop, &next); !wrong {
					at = next.jump.at.Ordinal
				}
			case 2, 3: // it takes a turn
				if b := r.app(); flight > 0 || b.follows() && b.next == nil && (b.state == Waiting || b.taken == last) {
					continue // it would wait
				}
				if !r.nextForApp(stop, &next) {
					continue
				}
				if next.jump != nil {
					wrong, at = false, next.jump.at.Ordinal
					continue
				}
				flight = next.batch[len(next.batch)-1].Ordinal
				if from := next.batch[0].Ordinal; from != at+1 || wrong {
					t.Fatalf("it is given %d after %d", from, at)
				}
			case 4: // and ends it
				if flight > 0 {
					r.ack(flight)
					at, flight = flight, 0
				}
			default:
				last++
				r.append(delivery(last, rapid.IntRange(0, 5).Draw(t, "updates"), 100))
			}
			bounded(t, r, int(most))
		}
	})
}

// bounded checks what is held for an application, whose largest entry has so many bytes.
func bounded(t *rapid.T, r *Records, most int) {
	if bound := 3*r.limit + 2*r.keep + 2*most; r.bytes > bound {
		t.Fatalf("%d bytes are held, keep %d, limit %d", r.bytes, r.keep, r.limit)
	}
	if b := r.app(); b.bytes < 0 || b.bytes > r.limit+most || b.missed > 5*r.last {
		t.Fatalf("%+v of %d ordinals", b, r.last)
	}
}

// TestHungApplication: an application that never returns from Deliver makes the replica hold a bounded amount of memory.
func TestHungApplication(t *testing.T) {
	t.Parallel()
	r := NewRecords(1, 1, 1000, 1000)
	var next turn
	for o := uint64(1); o <= 2000; o++ {
		r.append(delivery(o, 1, 100))
		if o == 1 && !r.nextForApp(nil, &next) {
			t.Fatal("it is given nothing")
		}
		if r.bytes > 2*r.limit+r.keep+1000 {
			t.Fatalf("%d bytes are held at ordinal %d", r.bytes, o)
		}
	}
	r.ack(1)
	if b := r.app(); b.state != Behind || b.until != 1 || b.missed != 1999 || b.bytes != 0 {
		t.Errorf("%+v", b)
	}
	if r.resume() || r.nextForApp(nil, &next) {
		t.Error("it goes on although what follows is gone")
	}
}

// TestSlowApplicationResumes: an application of any way goes on with what it has not been given if that is still held, and misses nothing.
func TestSlowApplicationResumes(t *testing.T) {
	t.Parallel()
	r := NewRecords(1, 1, 1<<20, 1000)
	for o := uint64(1); o <= 20; o++ {
		r.append(delivery(o, 1, 100))
	}
	b := r.app()
	if b.state != Behind {
		t.Fatalf("%+v", b)
	}
	seen := uint64(0)
	var next turn
	for r.nextForApp(nil, &next) {
		seen = next.batch[len(next.batch)-1].Ordinal
		if r.ack(seen); seen == b.until && !r.resume() {
			t.Fatal("it does not go on")
		}
		if seen == 20 {
			break
		}
	}
	if b := r.app(); b.state == Behind || b.missed != 0 || b.bytes != 0 || b.taken != 20 {
		t.Errorf("%+v", b)
	}
	r.append(&effect.Delivery{Ordinal: 21})
	if !r.nextForApp(nil, &next) || next.batch[0].Ordinal != 21 {
		t.Errorf("%+v", next)
	}
}

// An application loses its state at ordinal 3, and awaits the checkpoint of ordinal 1 for too long.
func TestNoRecordsForALostStateAfterAnOverflow(t *testing.T) {
	t.Parallel()
	r := NewRecords(1, 1, 1<<20, 1000)
	var next turn
	for o := uint64(1); o <= 3; o++ {
		r.append(delivery(o, 1, 100))
	}
	r.nextForApp(nil, &next)
	r.ack(3)
	if r.abandon(); !r.expect(1) {
		t.Fatal("it does not await the checkpoint")
	}
	for o := uint64(4); o <= 40; o++ {
		r.append(delivery(o, 1, 100))
	}
	if r.nextForApp(nil, &next) || !r.recovering() {
		t.Errorf("it is given %v without a state", next.batch)
	}
}
