package soak

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/simtest"
)

// TestLives lives five lives, each through a thousand turns of every limit, with the troubles that years bring.
func TestLives(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	var starts atomic.Int64
	t.Cleanup(func() {
		if n := starts.Load(); n < 600 && !t.Failed() {
			t.Errorf("only %d starts of replicas, want at least 600", n)
		}
	})
	for _, seed := range []uint64{1, 2, 4, 5, 6} { // 3 takes over two minutes even alone: the nightly run has it
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := Run(Options{Seed: seed})
			if r.Violation != nil {
				t.Fatalf("%s at %v: %s\n%s", r.Cluster, r.Violation.At, r.Violation.What, Options{Seed: seed}.Replay())
			}
			if turns := min(r.Checkpoints, r.Shortened, r.Sessions, r.History); turns < Turns {
				t.Errorf("it ends after %d turns of a limit: %+v", turns, r)
			}
			starts.Add(int64(r.Starts))
		})
	}
}

// TestOneSeedOneLife lives a life twice, and expects the same.
func TestOneSeedOneLife(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	o := Options{Seed: 5, Long: 20e9}
	if a, b := Run(o), Run(o); a != b {
		t.Errorf("%+v, then %+v", a, b)
	}
}

// quietLife is a life that has not begun, of three correct replicas.
func quietLife(t *testing.T) *life {
	t.Helper()
	o := &Options{Seed: 1}
	l, err := newLife(o, drawLife(o))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// TestPanicEndsLife: a replica that panics ends its life as a violation, which is reported as any other.
func TestPanicEndsLife(t *testing.T) {
	t.Parallel()
	l := quietLife(t)
	l.after(0, func() { panic("a bug") })
	l.run()
	if v := l.report().Violation; v == nil || !strings.Contains(v.What, "a bug") {
		t.Errorf("%+v", v)
	}
}

// TestLifeCountsTheLast: a life has gone through a limit as often as the replica that did it least, even if that never
// did.
func TestLifeCountsTheLast(t *testing.T) {
	t.Parallel()
	l := quietLife(t)
	for _, d := range l.lives[1:] {
		d.made, d.shortened = Turns, Turns
	}
	if r := l.report(); r.Checkpoints != 0 || r.Shortened != 0 {
		t.Errorf("%d checkpoints, %d times shortened", r.Checkpoints, r.Shortened)
	}
}

// TestBoundAfterSlowCommits checks that the bound covers the leader's limit while replicas remember slow commits, and
// that afterwards the limit falls and the bound returns to its normal value.
func TestBoundAfterSlowCommits(t *testing.T) {
	t.Parallel()
	o := &Options{Seed: 1, Long: 31 * time.Second}
	p := drawLife(o)
	p.commit, p.trouble = time.Millisecond, time.Hour
	l, err := newLife(o, p)
	if err != nil {
		t.Fatal(err)
	}
	setCommit := func(commit time.Duration) {
		for _, d := range l.lives {
			d.commit = commit
		}
		l.judge.changed()
	}
	limit := func() time.Duration { return l.lives[0].Host.Core().Status().Judgement.Limit }
	normal := l.allows()
	setCommit(500 * time.Millisecond)
	l.after(8*time.Second, func() { setCommit(p.commit) })
	var raisedLimit, raisedBound time.Duration
	l.after(12*time.Second, func() { raisedLimit, raisedBound = limit(), l.allows() })
	l.run()
	if l.failed != nil {
		t.Fatal(l.failed.What)
	}
	if raisedLimit <= limit() {
		t.Errorf("the leader's limit is %v after the slow commits and %v later, want it to fall", raisedLimit, limit())
	}
	leaders := time.Duration(2*p.group.F() + p.group.K() + 1)
	if raisedBound < leaders*raisedLimit {
		t.Errorf("the bound is %v, but %d leaders may take %v each", raisedBound, leaders, raisedLimit)
	}
	if got := l.allows(); got != normal {
		t.Errorf("the bound is %v at the end, want %v", got, normal)
	}
}
