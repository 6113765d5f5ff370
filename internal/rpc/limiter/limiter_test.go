package limiter

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/outcome"
)

const (
	retry, timeout = 2 * time.Second, 30 * time.Second
	window, off    = 64, -1
)

var start = time.Unix(1e9, 0)

func newLimiter() *Limiter {
	l := new(Limiter)
	l.Configure(Config{N: 4, F: 1, Window: window, Retry: retry, Timeout: timeout})
	return l
}

func callAt(now time.Time, timeout time.Duration) *Call {
	call := NewCall(now, now.Add(timeout), retry)
	return &call
}

// refusedBy returns a sent update that so many replicas have refused as overloaded.
func refusedBy(count group.ID) *outcome.Update {
	u, refusal := new(outcome.Update), clientwire.Refused{Why: clientwire.Overloaded}
	u.Send(1)
	for i := range count {
		u.Refuse(outcome.Group{N: 4, F: 1}, outcome.Source{Replica: i + 1}, refusal)
	}
	return u
}

func throttledTo(limit int) *Limiter {
	l := newLimiter()
	l.Refused(callAt(start, timeout), refusedBy(4), true, limit+1, start)
	return l
}

// wantLimit finds the limit by exceeding it.
func wantLimit(t *testing.T, when string, l *Limiter, now time.Time, want int) {
	t.Helper()
	got := off
	for pending := range 4 * window {
		admitted := l.Admit(pending, now)
		if !admitted {
			got = pending
			break
		}
	}
	if got != want || l.MayRise() != (want != off) {
		t.Errorf("%s: the limit is %d, want %d; it may rise: %v", when, got, want, l.MayRise())
	}
}

func TestOnlyCongestionLowersTheLimit(t *testing.T) {
	l, first, second := newLimiter(), callAt(start, timeout), callAt(start, timeout)
	for _, step := range []struct {
		name     string
		call     *Call
		refusers group.ID
		byAll    bool
		want     int
	}{
		{"only f+1 are reachable", first, 2, true, off},
		{"one replica is left", first, 3, false, off},
		{"all refuse", first, 4, true, 2},
		{"the same update again", first, 4, true, 2},
		{"f+1 refuse another", second, 2, false, 2},
		{"f+2 refuse it", second, 3, false, 1},
		{"at the minimum", callAt(start, timeout), 4, true, 1},
	} {
		l.Refused(step.call, refusedBy(step.refusers), step.byAll, 3, start)
		wantLimit(t, step.name, l, start, step.want)
	}
}

func TestWhichUpdatesRaiseTheLimit(t *testing.T) {
	for name, x := range map[string]struct {
		update     *outcome.Update
		took, left time.Duration
		rise       int // after four such updates
	}{
		"prompt":           {refusedBy(2), retry/4 - 1, timeout, 4},
		"slow":             {refusedBy(0), retry / 4, timeout, 1},
		"slow and refused": {refusedBy(1), retry / 4, timeout, 0},
		"timed out":        {refusedBy(0), retry / 4, 0, 0},
		"congested":        {refusedBy(3), 0, timeout, 0},
		"unsent":           {new(outcome.Update), 0, timeout, 0},
	} {
		l, now := throttledTo(8), start.Add(x.took)
		for range 4 {
			l.Finish(callAt(start, x.took+x.left), x.update, start, now)
		}
		wantLimit(t, name, l, now, 8+x.rise)
	}
}

func TestLimitRisesUntilItIsNotNeeded(t *testing.T) {
	l, now := throttledTo(8), start
	for _, want := range []int{8, 11, 14, 18, 23, 46, 92, off} {
		wantLimit(t, "exceeded in every period", l, now, want)
		now = now.Add(retry)
	}
	wantLimit(t, "never exceeded", throttledTo(8), start.Add(retry), off)
}

func TestOverloadNeedsACorrectReplica(t *testing.T) {
	l, now := newLimiter(), start
	for i, step := range []struct {
		after             time.Duration
		replica           group.ID
		began, overloaded bool
	}{
		{0, 1, false, false}, {0, 1, false, false}, {3*retry + 1, 2, false, false},
		{retry, 3, true, true}, {0, 4, false, true}, {3*retry - 1, 1, false, true}, {1, 1, false, false},
	} {
		now = now.Add(step.after)
		began := l.NoteOverloaded(step.replica, now)
		if began != step.began || l.Overloaded(now) != step.overloaded {
			t.Errorf("step %d: began %v, overloaded %v", i, began, l.Overloaded(now))
		}
	}
}

func TestOverloadLimitsBatches(t *testing.T) {
	for _, x := range []struct {
		refusers      group.ID
		after         time.Duration
		results, want int
	}{
		{1, 0, 0, 32}, {1, 0, 1600, 1600}, {2, 0, 0, 4}, {2, 0, 1600, 100},
		{2, 3*retry + timeout, 0, 4}, {2, 3*retry + timeout + 1, 0, 32},
	} {
		l := newLimiter()
		for i := range x.refusers {
			l.NoteOverloaded(i+1, start)
		}
		for range x.results {
			l.NoteResult(start, start)
		}
		if got := l.BatchLimit(start.Add(x.after)); got != x.want {
			t.Errorf("%+v: the limit is %d", x, got)
		}
	}
}

func TestTooLate(t *testing.T) {
	const s = time.Second
	measured := func(at time.Time) *Limiter { // with a latency of one second
		l := newLimiter()
		l.NoteResult(at.Add(-latencySamples*s), at)
		return l
	}
	for name, x := range map[string]struct {
		l            *Limiter
		waited, left time.Duration
		want         bool
	}{
		"enough time":        {measured(start), 9 * s, 2 * s, false},
		"too little time":    {measured(start), 9 * s, s, true},
		"short timeout":      {measured(start), 0, s, false},
		"old measurement":    {measured(start.Add(-retry)), 9 * s, s, false},
		"at the last try":    {throttledTo(1), 9 * s, retry, false},
		"after the last try": {throttledTo(1), 9 * s, retry - 1, true},
	} {
		if got := x.l.TooLate(callAt(start.Add(-x.waited), x.waited+x.left), start); got != x.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestImpatientCallsDoNotStarveAPatientOne(t *testing.T) {
	for name, x := range map[string]struct {
		sinceLate, waited time.Duration
		oldestIsNext      bool
	}{
		"no call was late recently": {retry, time.Second, true},
		"calls are late":            {0, time.Second, false},
		"the oldest would starve":   {0, time.Second + 1, true},
	} {
		l := newLimiter()
		l.TakeTurn(callAt(start, timeout))
		oldest, _ := l.TakeTurn(callAt(start.Add(-x.waited), time.Hour))
		newest, _ := l.TakeTurn(callAt(start, time.Second))
		l.NoteLateCall(start.Add(-x.sinceLate))
		l.PassTurn(start)
		oldestHas, newestHas := l.LeaveLine(oldest), l.LeaveLine(newest)
		l.PassTurn(start)
		_, free := l.TakeTurn(callAt(start, timeout))
		if oldestHas != x.oldestIsNext || newestHas == oldestHas || !free {
			t.Errorf("%s: turn of the oldest %v, of the newest %v, then free %v", name, oldestHas, newestHas, free)
		}
	}
}
