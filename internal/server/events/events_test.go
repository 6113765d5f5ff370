package events

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/primebft/prime/internal/proto/group"
)

// healthy is a replica that has a leader and a quorum, and is up to date.
var healthy = Sample{Epoch: 1, Self: 3, View: 1, Leader: 1, Quorum: true, MaxLag: 128}

func format(events ...Event) string {
	var words []string
	for _, e := range events {
		words = append(words, strings.TrimSuffix(fmt.Sprint(e.Kind, ":", e.Replica), ":0"))
	}
	return strings.Join(words, " ")
}

func TestEventsOfSamples(t *testing.T) {
	t.Parallel()
	var current state
	sample := healthy
	for i, step := range []struct {
		change  func(*Sample)
		samples int // 0 means 1
		want    string
	}{
		{change: func(*Sample) {}, want: "epoch:3 leader:1 quorum caught-up"},
		{change: func(s *Sample) { s.Executed, s.Applied = 200, 72 }},
		{change: func(s *Sample) { s.Applied = 71 }, want: "behind"},
		{change: func(s *Sample) { s.Applied = 135 }},
		{change: func(s *Sample) { s.Known, s.Applied = 200, 199 }},
		{change: func(s *Sample) { s.Applied = 200 }, want: "caught-up"},
		{change: func(s *Sample) { s.Fetched = 40 }, samples: 2, want: "behind caught-up"},
		{change: func(s *Sample) { s.View, s.Leader, s.Faulty = 2, 0, group.SetOf(1) }, want: "leader faulty:1"},
		{change: func(s *Sample) { s.View = 3 }},
		{change: func(s *Sample) { s.Leader = 3 }, want: "leader:3"},
		{change: func(s *Sample) { s.View = 7 }, want: "leader:3"},
		{change: func(s *Sample) { s.Quorum = false }, want: "quorum-lost"},
		{change: func(s *Sample) { s.Quorum = true }, want: "quorum"},
		// Reconnecting in a new epoch is no loss of quorum, unless it fails.
		{change: func(s *Sample) { s.Epoch, s.Self, s.Quorum, s.Fetched = 2, 2, false, 0 }, samples: reconnectSamples,
			want: "epoch:2 leader:3 faulty:1"},
		{change: func(*Sample) {}, want: "quorum-lost"},
		{change: func(s *Sample) { s.Epoch, s.Faulty, s.Restoring = 3, 0, true }, want: "epoch:2 leader:3 behind"},
	} {
		step.change(&sample)
		var got []Event
		for range max(1, step.samples) {
			old := current
			current = old.next(sample)
			got = append(got, current.since(old)...)
		}
		if format(got...) != step.want {
			t.Errorf("step %d: got %q, want %q", i, format(got...), step.want)
		}
	}
}

// pull starts a reader.
func pull(t *testing.T, f *Feed) func() (Event, bool) {
	next, stop := iter.Pull(func(yield func(Event) bool) { f.Read(t.Context(), yield) })
	t.Cleanup(stop)
	return next
}

// TestSlowReader checks that a reader that takes nothing holds up no other, has a bounded queue, learns that it has
// missed events, and ends with the true state.
func TestSlowReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const views = 3*maxQueued + 10
		sample, stopped := healthy, make(chan struct{})
		f := New(func() (Sample, bool) {
			sample.View = min(sample.View+1, views)
			sample.Leader, sample.Faulty = int(sample.View%4)+1, group.SetOf(4)
			return sample, true
		}, stopped)
		slow := pull(t, f)
		slow()
		view := uint64(0)
		f.Read(t.Context(), func(e Event) bool {
			if e.Kind == Missed || e.Kind == Leader && view != 0 && e.View != view+1 {
				t.Errorf("the fast reader got %+v after view %d", e, view)
			}
			if e.Kind == Leader {
				view = e.View
			}
			return view < views
		})
		close(stopped)
		var got []Event
		for e, ok := slow(); ok; e, ok = slow() {
			got = append(got, e)
		}
		if len(got) > maxQueued || len(got) < 6 {
			t.Fatalf("%d events were queued, want 6 to %d", len(got), maxQueued)
		}
		want := fmt.Sprintf("missed epoch:3 leader:%d quorum caught-up faulty:4", got[0].View%4+1)
		if last := got[len(got)-1]; format(got[:6]...) != want || last != (Event{Leader, 1, views, views%4 + 1}) {
			t.Errorf("got %q ... %+v, want %q ... the leader of view %d", format(got[:6]...), last, want, views)
		}
	})
}

// TestNewReaderGetsCurrentState checks that a reader does not start with a sample that was begun before its call.
func TestNewReaderGetsCurrentState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var epoch atomic.Uint32
		epoch.Store(1)
		release, stopped := make(chan struct{}), make(chan struct{})
		defer close(stopped)
		f := New(func() (Sample, bool) {
			s := healthy
			s.Epoch = epoch.Load()
			<-release
			return s, true
		}, stopped)
		first := make(chan uint32)
		for range 2 {
			go f.Read(t.Context(), func(e Event) bool { first <- e.Epoch; return false })
			synctest.Wait()
			epoch.Store(2)
		}
		close(release)
		if a, b := <-first, <-first; a != 1 || b != 2 {
			t.Errorf("the readers started in epochs %d and %d, want 1 and 2", a, b)
		}
	})
}

// TestSamplingEnds checks that a cancelled reader returns although the replica has no state to report, that sampling
// ends with the last reader, and that it resumes for the next.
func TestSamplingEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var valid atomic.Bool
		f := New(func() (Sample, bool) { return healthy, valid.Load() }, nil)
		idle := func() {
			ctx, cancel := context.WithTimeout(t.Context(), 3*sampleInterval)
			defer cancel()
			<-ctx.Done()
			f.mu.Lock()
			defer f.mu.Unlock()
			if f.sampling || len(f.readers) > 0 {
				t.Fatalf("sampling: %v, with %d readers", f.sampling, len(f.readers))
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*sampleInterval)
		defer cancel()
		f.Read(ctx, func(e Event) bool { t.Errorf("got %+v without a sample", e); return true })
		idle()
		valid.Store(true)
		f.Read(t.Context(), func(e Event) bool { return e.Kind != CaughtUp })
		idle()
	})
}

// A replica that starts counts links, and then votes. The interval before the first votes is no loss of quorum.
func TestQuorumOutlastsTheStart(t *testing.T) {
	s := state{}.next(Sample{Epoch: 1, Quorum: true, LinksOnly: true})
	for i := range reconnectSamples + 1 {
		s = s.next(Sample{Epoch: 1})
		if want := i < reconnectSamples; s.Quorum != want {
			t.Fatalf("sample %d without votes: quorum is %v, want %v", i, s.Quorum, want)
		}
	}
}
