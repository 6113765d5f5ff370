package epochs

import (
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/state/transfer"
)

// spool implements driver.Spool with the records that the cluster has executed.
type spool struct {
	subject *subject
	status  recovery.Spool
	session *cluster.Replica
	runsAt  clock.Instant      // when it has connected, or was confirmed
	sampled clock.Instant      // status.Known
	stored  *driver.Checkpoint // the newest one then
	last    uint64             // ordinal that it has
	seen    map[recovery.SpoolPhase]bool
}

func (p *spool) Start(base transfer.Target) {
	p.subject.x.Logf("%s spools the records after ordinal %d", p.subject, base.Ordinal)
	p.status, p.last = recovery.Spool{Base: base, Known: base.Ordinal}, base.Ordinal
	p.connect(recovery.SpoolWaiting)
}

func (p *spool) connect(phase recovery.SpoolPhase) {
	x := p.subject.x
	p.status.Phase, p.runsAt = phase, x.Now.Add(kernel.Span(x.Rand, 50*time.Millisecond, 300*time.Millisecond))
}

func (p *spool) Discard() {
	p.subject.x.Logf("%s discards its spool", p.subject)
	p.status = recovery.Spool{Base: p.status.Base}
}

func (p *spool) Status() recovery.Spool {
	x, s := p.subject.x, &p.status
	if p.session != p.subject.Replica {
		p.session = p.subject.Replica
		if s.Phase == recovery.NoSpool || s.Phase == recovery.SpoolWaiting { // it has no file
			*s = recovery.Spool{}
		} else {
			p.connect(recovery.SpoolConfirming)
		}
	}
	if s.Phase != recovery.NoSpool && s.Phase != recovery.SpoolFailed && x.Now >= p.runsAt {
		s.Phase, s.Lagging = recovery.SpoolRunning, x.Now < p.runsAt.Add(200*time.Millisecond)
		p.last = x.newest.History.Len()
		var stored *driver.Checkpoint
		if all := p.subject.Checkpoints; len(all) > 0 {
			stored = all[len(all)-1]
		}
		if x.Now >= p.sampled.Add(time.Second) || stored != p.stored {
			s.Known, p.sampled, p.stored = p.last, x.Now, stored
		}
	}
	if p.seen != nil {
		p.seen[s.Phase] = true
	}
	return *s
}

// Read does not wait: a goal is a checkpoint, so the cluster has executed its ordinal.
func (p *spool) Read(after uint64) (batch []app.Record, err error) {
	x := p.subject.x
	if s := p.Status(); s.Phase == recovery.NoSpool || s.Phase == recovery.SpoolConfirming || after < s.Base.Ordinal {
		x.Fatalf("%s reads the records after ordinal %d from the spool %+v", p.subject, after, s)
	}
	if after >= p.last {
		return nil, errors.New("the spool has failed")
	}
	batch = x.recordsOf(after + 1)
	for next := after + 2; next <= min(p.last, after+5); next++ {
		if more := x.recordsOf(next); more[0].Epoch == batch[0].Epoch {
			batch = append(batch, more...)
		}
	}
	return batch, nil
}

// slowSubject returns a replica that has missed the peers' history. A transfer takes longer than they keep that, and so
// does a restore. prepare may be nil.
func (x *recovering) slowSubject(prepare func(*subject)) *subject {
	s := x.subject(0)
	s.blocks, s.restore, s.apply = 30+x.Rand.IntN(30), 3*time.Second, 10*time.Millisecond
	s.spool.seen, x.away = map[recovery.SpoolPhase]bool{}, []*machine{s.machine}
	x.outage(s)
	x.until("a transfer", func() bool { return s.Replica.Lacks != nil })
	if s.restores = 0; prepare != nil {
		prepare(s)
	}
	return s
}

// catchUp requires that the replica catches up under load, by a replay and with few restores.
func (s *subject) catchUp(mostRestores int) {
	x := s.x
	x.until("the replica to catch up", func() bool { return s.agrees() && s.spool.status.Phase == recovery.NoSpool })
	x.t.Logf("%d restores; calls by phase: %v", s.restores, s.phases)
	x.require(s.restores <= mostRestores, "%d restores, want at most %d", s.restores, mostRestores)
	x.require(s.phases[recovery.Replaying] > 0 && s.phases[recovery.Matching] > 0 && len(s.during) == 0,
		"a phase was not reached: %v", s.phases)
	x.away = nil
}

func TestLongTransfer(t *testing.T) {
	eachSeed(t, anyCluster, func(x *recovering) { x.slowSubject(nil).catchUp(1) })
}

// The core keeps up, but the records for the application are gone when its restore ends.
//
//make:test-slow
func TestLongRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	eachSeed(t, anyCluster, func(x *recovering) {
		s := x.subject(0)
		s.queueBytes, s.blocks = 2<<10, 30
		s.reboot()
		x.until("the restart", s.agrees)
		s.restore, s.restores = 6*time.Second, 0
		s.during[recovery.Following] = func() { x.ordinals(200) }
		x.until("a restore", func() bool { return s.restores > 0 })
		s.catchUp(1)
	})
}

// A restart costs one more restore, because the application is in memory. An epoch change costs none.
//
//make:test-slow
func TestInterruptedLongTransfer(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	events := []struct {
		name     string
		restores int
		happen   func(*subject)
	}{
		{"restart", 2, func(s *subject) { s.x.crash(s.machine, 100*time.Millisecond) }},
		{"epoch", 1, func(s *subject) {
			next := s.x.signOrdinary(s.x.newest.Cluster)
			s.x.submitChange(change.Signed, next)
			s.x.await("the next epoch, during a call", func() bool { return s.Up() && s.replica.epoch == next })
			s.x.ordinals(50)
		}},
	}
	for _, event := range events {
		for _, phase := range []recovery.Phase{recovery.Installing, recovery.Replaying, recovery.Matching} {
			t.Run(event.name+" while "+phase.String(), func(t *testing.T) {
				eachSeed(t, anyCluster, func(x *recovering) {
					s := x.slowSubject(func(s *subject) { s.during[phase] = func() { event.happen(s) } })
					s.catchUp(event.restores)
					x.require(s.spool.seen[recovery.SpoolConfirming], "the spool was not resumed")
				})
			})
		}
	}
}

//make:test-slow
func TestFailedSpoolIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	eachSeed(t, anyCluster, func(x *recovering) {
		x.slowSubject(func(s *subject) {
			s.during[recovery.Installing] = func() {
				s.spool.status.Phase = recovery.SpoolFailed
				x.ordinals(50)
			}
		}).catchUp(2)
	})
}

// A replay that differs from the checkpoint is not repeated, so the replica catches up only when the load ends.
//
//make:test-slow
func TestReplayThatDiffersIsDiscarded(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	eachSeed(t, anyCluster, func(x *recovering) {
		s := x.slowSubject(func(s *subject) { s.defect = corruptsReplay })
		x.until("a dispute", func() bool { return s.trust().Dispute() != 0 })
		x.StableAt = x.Now
		x.until("the quorum's state", s.agrees)
		x.require(s.phases[recovery.Matching] == 1, "%d matches, want 1", s.phases[recovery.Matching])
	})
}
