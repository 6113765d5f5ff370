package soak

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/simtest"
)

// TestLives runs five seeds, each until it has reached every limit a thousand times.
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

// TestOneSeedOneLife runs a seed twice, and expects the same result, with the default configuration.
func TestOneSeedOneLife(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	o := Options{Seed: 6, Long: 20e9}
	if a, b := Run(o), Run(o); a != b || !a.Default {
		t.Errorf("%+v, then %+v", a, b)
	}
}

// TestOneSessionTable: under rules 1, one-time clients evict each other, but no regular client.
func TestOneSessionTable(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, seed := range []uint64{2, 4} {
		o := Options{Seed: seed, Rules: 1, Long: 90 * time.Second}
		if r := Run(o); r.Violation != nil || r.Sessions == 0 {
			t.Errorf("%s: %v; the table was replaced %d times", o.Replay(), r.Violation, r.Sessions)
		}
	}
}

// unstarted is a simulation that has not begun, of three correct replicas.
func unstarted(t *testing.T) *simulation {
	t.Helper()
	o := &Options{Seed: 1}
	s, err := newSimulation(o, drawPlan(o))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestPanicEndsLife: a replica that panics ends its simulation as a violation, which is reported as any other.
func TestPanicEndsLife(t *testing.T) {
	t.Parallel()
	s := unstarted(t)
	s.After(0, func() { panic("a bug") })
	s.run()
	if v := s.result().Violation; v == nil || !strings.Contains(v.What, "a bug") {
		t.Errorf("%+v", v)
	}
}

// TestLifeCountsTheLast: a simulation has gone through a limit as often as the replica that did it least, even if that
// never did.
func TestLifeCountsTheLast(t *testing.T) {
	t.Parallel()
	s := unstarted(t)
	for _, r := range s.replicas[1:] {
		r.Stats.Checkpoints, r.Stats.Truncations = Turns, Turns
	}
	if r := s.result(); r.Checkpoints != 0 || r.Shortened != 0 {
		t.Errorf("%d checkpoints, %d times shortened", r.Checkpoints, r.Shortened)
	}
}

// TestBoundAfterSlowCommits checks that the bound covers the leader's limit while replicas remember slow commits, and
// that afterwards the limit falls and the bound returns to its normal value.
//
//make:test-slow
func TestBoundAfterSlowCommits(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	o := &Options{Seed: 1, Long: 31 * time.Second}
	p := drawPlan(o)
	p.commit, p.faultInterval = time.Millisecond, time.Hour
	s, err := newSimulation(o, p)
	if err != nil {
		t.Fatal(err)
	}
	setCommit := func(commit time.Duration) {
		for _, r := range s.replicas {
			r.Commit = commit
		}
		s.changed()
	}
	limit := func() time.Duration { return s.replicas[0].Replica.Host.Core().Status().Judgement.Limit }
	normal := s.bound()
	setCommit(500 * time.Millisecond)
	s.After(8*time.Second, func() { setCommit(p.commit) })
	var raisedLimit, raisedBound time.Duration
	s.After(12*time.Second, func() { raisedLimit, raisedBound = limit(), s.bound() })
	s.run()
	if s.Violation != nil {
		t.Fatal(s.Violation.What)
	}
	if raisedLimit <= limit() {
		t.Errorf("the leader's limit is %v after the slow commits and %v later, want it to fall", raisedLimit, limit())
	}
	leaders := time.Duration(2*p.group.F() + p.group.K() + 1)
	if raisedBound < leaders*raisedLimit {
		t.Errorf("the bound is %v, but %d leaders may take %v each", raisedBound, leaders, raisedLimit)
	}
	if got := s.bound(); got != normal {
		t.Errorf("the bound is %v at the end, want %v", got, normal)
	}
}
