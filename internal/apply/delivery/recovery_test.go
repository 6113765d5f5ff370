package delivery

import (
	"io"
	"testing"

	"pgregory.net/rapid"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
)

// hooked is a savedGauge that tells a test of its calls before it executes them.
type hooked struct {
	savedGauge
	delivers func(batch []app.Record)
	restored func(from uint64) // may be nil
}

func (h *hooked) Deliver(batch []app.Record) [][]byte {
	h.delivers(batch)
	return h.savedGauge.Deliver(batch)
}

func (h *hooked) Restore(from io.Reader) error {
	before := h.last
	err := h.savedGauge.Restore(from)
	if h.restored != nil {
		h.restored(before)
	}
	return err
}

// TestComingBackOfApplications checks that an application misses only records that a checkpoint replaces, whenever
// records and checkpoints arrive, and that the memory for it is bounded although it may never return.
func TestComingBackOfApplications(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		a := &hooked{}
		s, wrong := newStepper(a, nil), false
		s.records.Keep(rapid.IntRange(500, 20_000).Draw(t, "keep"), 4000)
		event := func() {
			switch last := s.records.last; rapid.IntRange(0, 19).Draw(t, "event") {
			case 0:
				s.Judge((*recovery.Trust).Condemn)
				wrong = true
			case 1, 2, 3:
				s.Fetched(gaugeAt(rapid.Uint64Range(1, max(last, 1)).Draw(t, "state")))
			default:
				s.records.append(delivery(last+1, rapid.IntRange(0, 5).Draw(t, "updates"), 100))
			}
			bounded(t, s, entryBytes+5*(recordBytes+100))
		}
		a.delivers = func(batch []app.Record) {
			if batch[0].Ordinal != a.last+1 || wrong {
				t.Fatalf("it is given %d after %d; condemned: %t", batch[0].Ordinal, a.last, wrong)
			}
			for range rapid.IntRange(0, 10).Draw(t, "events during the call") {
				event()
			}
		}
		a.restored = func(from uint64) {
			if a.last <= from && !wrong {
				t.Fatalf("it restores the state as of %d, and has %d", a.last, from)
			}
			wrong = false
		}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			if rapid.IntRange(0, 3).Draw(t, "step") > 0 {
				event()
			} else if s.Step() == Finished {
				t.Fatal(s.adapter.Err())
			}
		}
	})
}

// bounded checks what is held for an application, whose largest entry has so many bytes.
func bounded(t *rapid.T, s *stepper, most int) {
	r := s.records
	if bound := 3*r.limit + 2*r.keep + 2*most; r.Held() > bound {
		t.Fatalf("%d bytes are held, keep %d, limit %d", r.Held(), r.keep, r.limit)
	}
	if b := s.Standing(); b.Bytes < 0 || b.Bytes > r.limit+most || b.Missed > 5*r.last {
		t.Fatalf("%+v of %d ordinals", b, r.last)
	}
}

// A checkpoint within the backlog of an application that is behind must not add the later records to that backlog.
func TestCheckpointWithinTheBacklogKeepsItsLimit(t *testing.T) {
	t.Parallel()
	s := newStepper(&hooked{}, nil)
	s.records.Keep(500, 4000)
	for ordinal := uint64(1); ordinal <= 7; ordinal++ {
		s.records.append(delivery(ordinal, 4, 100))
	}
	r := s.records
	until := r.backlog.until
	r.hold(&recovery.Plan{Streams: true, After: 1}, r.reach())
	if until.ordinal >= 7 || r.backlog.until != until || r.backlog.taken.ordinal != 1 {
		t.Errorf("the backlog ended at %d, and is now %+v", until.ordinal, r.backlog)
	}
}

// A checkpoint at the end of the backlog must not start a new one that exceeds the limit.
func TestCheckpointAfterTheBacklogKeepsItsLimit(t *testing.T) {
	t.Parallel()
	s := newStepper(&hooked{}, nil)
	r := s.records
	r.Keep(20_000, 4000)
	for r.backlog.follows() || r.total-r.backlog.until.bytes <= int64(r.limit) {
		r.append(delivery(r.last+1, 4, 100))
	}
	end := r.backlog.until.ordinal
	r.hold(&recovery.Plan{Streams: true, After: end}, r.reach())
	if r.backlog.taken.ordinal != end || r.backlogBytes() > r.limit {
		t.Errorf("after a checkpoint at %d, the backlog has %d bytes: %+v", end, r.backlogBytes(), r.backlog)
	}
}

// TestHungApplication: an application that never returns from Deliver makes the replica hold a bounded amount of memory.
func TestHungApplication(t *testing.T) {
	t.Parallel()
	a := &hooked{}
	s := newStepper(a, nil)
	a.delivers = func([]app.Record) {
		for o, r := uint64(2), s.records; o <= 2000; o++ {
			if s.execute(o, o); r.Held() > 2*r.limit+r.keep+1000 {
				t.Fatalf("%d bytes are held at ordinal %d", r.Held(), o)
			}
		}
		a.delivers = func([]app.Record) { t.Error("it continues although the next records are gone") }
	}
	s.execute(1, 1)
	s.settle()
	if b := s.Standing(); b.State != Behind || b.MissedFrom != 2 || b.Missed != 1999 || b.Bytes != 0 {
		t.Errorf("%+v", b)
	}
}

// TestSlowApplicationResumes: an application of any way goes on with what it has not been given if that is still held, and misses nothing.
func TestSlowApplicationResumes(t *testing.T) {
	t.Parallel()
	g := &gauge{}
	s := newStepper(g, nil)
	s.records.Keep(1<<20, 4000)
	if s.execute(1, 20); s.Standing().State != Behind {
		t.Fatalf("%+v", s.Standing())
	}
	s.settle()
	if b := s.Standing(); b.State != Following || b.Missed != 0 || b.Bytes != 0 || b.Ordinal != 20 || g.last != 20 {
		t.Errorf("%+v", b)
	}
	s.execute(21, 21)
	if s.settle(); g.last != 21 {
		t.Errorf("the application is at ordinal %d", g.last)
	}
}

// An application loses its state at ordinal 3, and awaits the checkpoint of ordinal 1 for too long.
func TestNoRecordsForALostStateAfterAnOverflow(t *testing.T) {
	t.Parallel()
	g := &savedGauge{}
	s := newStepper(g, nil)
	s.records.Keep(1<<20, 4000)
	s.execute(1, 3)
	s.settle()
	s.Judge((*recovery.Trust).Condemn)
	if s.stable(1); s.Plan().Transfer.Fetch != target(1) {
		t.Fatal("it does not await the checkpoint")
	}
	s.execute(4, 40)
	s.Fetched(gaugeAt(1))
	if s.settle(); g.last != 3 || s.Plan().Phase != recovery.Needing || !s.Plan().AskCheckpoint {
		t.Errorf("it is at ordinal %d, with the plan %+v", g.last, s.Plan())
	}
}

// TestVerdictWhateverThePhase condemns a state before the application is open, during a batch and during a Restore.
// Each time, a Restore that begins afterwards must replace it.
func TestVerdictWhateverThePhase(t *testing.T) {
	t.Parallel()
	wanted := map[recovery.Phase]int{recovery.Opening: 1, recovery.Following: 1, recovery.Installing: 2}
	for phase, want := range wanted {
		a, restores, condemned := &hooked{}, 0, false
		s := newStepper(a, nil)
		condemn := func() {
			if s.Plan().Phase == phase && !condemned {
				condemned = true
				s.Judge((*recovery.Trust).Condemn)
			}
		}
		a.delivers, a.restored = func([]app.Record) { condemn() }, func(uint64) { restores++; condemn() }
		s.change(func(f *recovery.Facts) { f.Application.State = recovery.Unknown })
		condemn()
		if phase == recovery.Installing {
			(&run{s}).from(gaugeAt(1))
		} else {
			s.execute(1, 1)
		}
		if s.settle(); s.Trust().Verdict() != recovery.Condemned || s.Plan().Readable {
			t.Errorf("%v: the verdict is lost: %+v", phase, s.Plan())
		}
		s.Fetched(gaugeAt(1))
		if s.settle(); restores != want || !s.Plan().Readable {
			t.Errorf("%v: %d calls of Restore, want %d: %+v", phase, restores, want, s.Plan())
		}
	}
}
