package epochs

import (
	"errors"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/recovery"
)

// awaitOutvoted waits until the replica knows that it is outvoted. From then on, it must serve no client.
func (s *subject) awaitOutvoted() {
	s.x.until("the replica to be outvoted", func() bool { return s.current.Applier.Standing().Withheld })
	s.outvoted = true
}

// awaitStop waits until the replica has stopped with a verdict.
func (s *subject) awaitStop(want recovery.Verdict) {
	s.x.until("the replica to stop", func() bool { return !s.Up() })
	s.x.require(s.trust().Verdict() == want, "the verdict is %d, want %d", s.trust().Verdict(), want)
	s.replica, s.outvoted = nil, false // the driver has ended it, not Machine.Stop
}

// repair restarts an overruled replica, which must then install the quorum's state.
func (s *subject) repair() {
	before := s.restores
	s.x.restart(s.machine)
	s.x.until("the quorum's state", s.agrees)
	s.x.require(s.restores == before+1, "%d restores, want 1", s.restores-before)
}

// An overruled replica is on trial until a quorum confirms a checkpoint of its own. It may then be repaired again.
func TestOverruledReplicaIsRepaired(t *testing.T) {
	eachSeed(t, anyCluster, func(x *recovering) {
		s := x.subject(0)
		for range 2 {
			s.defect = corruptsOnce
			s.awaitStop(recovery.Overruled)
			x.ordinals(x.Rand.IntN(30))
			s.repair()
			x.until("a confirmed checkpoint", func() bool { return s.trust().Evidence().Ordinal == 0 })
		}
	})
}

func TestReplicaThatDivergesAgainStaysDown(t *testing.T) {
	eachSeed(t, anyCluster, func(x *recovering) {
		s := x.subject(0)
		s.defect = otherSnapshots
		s.awaitStop(recovery.Overruled)
		x.restart(s.machine)
		s.awaitStop(recovery.Faulty)
		_, _, err := recovery.Load(string(s.directory), s.directory)
		x.require(errors.Is(err, recovery.ErrDiffers), "its next start has the error %v", err)
		err = recovery.Condemn(s.directory)
		x.require(err == nil, "%v", err)
		s.defect = noDefect
		s.repair()
	})
}

// One replica writes no checkpoints, so two votes stand against the subject's, and there is no quorum. The subject
// accepts no checkpoint with those two votes, although it has lost its place in the order.
//
//make:test-slow
func TestOutvotedReplicaAwaitsAQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	eachSeed(t, fourReplicas, func(x *recovering) {
		s, silent := x.subject(0), x.correctMachines()[1]
		silent.FailOneIn, s.defect = 1, corruptsOnce
		s.awaitOutvoted()
		x.ordinals(10)
		s.reboot()
		x.ordinals(10)
		x.outage(s)
		transfers := x.Transfers
		x.advance(3 * time.Second)
		x.require(s.Up() && x.Transfers == transfers, "the replica has stopped, or has fetched a checkpoint")
		silent.FailOneIn = math.MaxInt
		x.until("the quorum's state", func() bool {
			s.outvoted = s.outvoted && !x.newest.History.Contains(s.App.Ordinal, s.App.Chain)
			return !s.Up() || s.agrees()
		})
		if !s.Up() { // it has written a checkpoint that the quorum has voted on
			s.awaitStop(recovery.Overruled)
			s.repair()
		}
	})
}

// Two pairs of replicas have different snapshots of equal states. That ends while the cluster is idle, so only a
// requested checkpoint can end the dispute.
func TestEvenSplitEndsByARequestedCheckpoint(t *testing.T) {
	eachSeed(t, fourReplicas, func(x *recovering) {
		pair := []*subject{x.subject(0), x.subject(1)}
		for _, s := range pair {
			s.defect = otherSnapshots
		}
		pair[0].awaitOutvoted()
		pair[1].awaitOutvoted()
		x.ordinals(10)
		pair[0].reboot()
		x.ordinals(10)
		x.StableAt = x.Now // clients submit no more
		x.advance(3 * time.Second)
		for _, m := range x.machines {
			x.require(m.Up() && m.replica.App.Applier.Standing().Withheld, "%s has stopped, or serves clients", m)
		}
		for _, s := range pair {
			s.defect, s.outvoted = noDefect, false
		}
		pair[0].reboot() // its peers still await the votes for their last checkpoints
		for _, m := range x.machines {
			x.until("the end of the dispute", func() bool { return m.replica.App.Applier.Trust().Dispute() == 0 })
		}
		last := slices.Max(slices.Collect(maps.Keys(x.records)))
		x.require(pair[1].showsResult(last), "the results are still withheld")
	})
}
