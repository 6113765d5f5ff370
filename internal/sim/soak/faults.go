package soak

import (
	"time"

	"github.com/primebft/prime/internal/sim/kernel"
)

// randomReplica returns a correct replica that is up, or nil if it finds none.
func (s *simulation) randomReplica() *replica {
	for range 20 {
		if r := kernel.Choose(s.Rand, s.replicas...); r.Up() && !r.Byzantine() {
			return r
		}
	}
	return nil
}

// injectFault injects a random fault, and schedules the next one.
func (s *simulation) injectFault() {
	s.After(kernel.Span(s.Rand, s.plan.faultInterval/2, 2*s.plan.faultInterval), s.injectFault)
	r := s.randomReplica()
	if r == nil {
		return
	}
	d := kernel.Span(s.Rand, s.plan.faultInterval/4, 2*s.plan.faultInterval)
	switch s.Rand.IntN(13) {
	case 0:
		s.slowDisks(d, r)
	case 1:
		s.slowDisks(d, s.replicas...)
	case 2:
		s.slowSnapshots(d, r)
	case 3:
		s.slowSnapshots(d, s.replicas...)
	case 4, 5:
		r.Outage(kernel.Span(s.Rand, 0, 2*time.Second))
	case 6:
		s.Logf("all replicas lose power")
		for _, r := range s.replicas {
			if down := kernel.Span(s.Rand, 0, 2*time.Second); !r.Byzantine() {
				r.Crash(down)
			}
		}
	case 7:
		s.loseQuorum(4 * d)
	case 8:
		s.suspend(d, r)
	case 9:
		s.suspend(kernel.Choose(s.Rand, d, 11*time.Minute), s.replicas...)
	case 10:
		s.Logf("half of all checkpoints fail for %v", d)
		during(s, d, s.replicas, 2, 0, func(r *replica) *int { return &r.FailOneIn })
		s.After(d, s.allowRecovery)
	default:
		kernel.Choose(s.Rand, s.skewClock, s.fillDisk)(d, r)
	}
	s.faults++
	s.changed()
}

// during gives a setting of some machines a faulty value for some time.
func during[T any](s *simulation, d time.Duration, on []*replica, faulty, normal T, setting func(*replica) *T) {
	for _, r := range on {
		*setting(r) = faulty
		s.After(d, func() { *setting(r) = normal })
	}
}

func (s *simulation) slowDisks(d time.Duration, on ...*replica) {
	slow := kernel.Choose(s.Rand, 10*time.Millisecond, 70*time.Millisecond, 200*time.Millisecond, 500*time.Millisecond)
	s.Logf("commits of %d replicas take up to %v for %v", len(on), slow, d)
	during(s, d, on, slow, s.plan.commit, func(r *replica) *time.Duration { return &r.Commit })
	s.After(d, s.changed)
}

// slowSnapshots makes a checkpoint take longer than the interval between checkpoints.
func (s *simulation) slowSnapshots(d time.Duration, on ...*replica) {
	slow := kernel.Choose(s.Rand, 300*time.Millisecond, time.Second, 3*time.Second)
	s.Logf("checkpoints of %d replicas take up to %v for %v", len(on), slow, d)
	during(s, d, on, slow, s.plan.snapshot, func(r *replica) *time.Duration { return &r.Snapshot })
}

// loseQuorum crashes one replica more than the cluster tolerates. Some of them stay down for longer than d.
func (s *simulation) loseQuorum(d time.Duration) {
	s.Logf("there is no quorum for %v", d)
	crashed := 0
	for _, i := range s.Rand.Perm(len(s.replicas)) {
		if r, down := s.replicas[i], d; !r.Byzantine() && crashed <= s.plan.group.N()-s.plan.group.Quorum() {
			if crashed++; crashed > 1 && s.Rand.IntN(2) == 0 {
				down += kernel.Span(s.Rand, 0, d)
			}
			r.Crash(down)
		}
	}
}

func (s *simulation) suspend(d time.Duration, all ...*replica) {
	s.Logf("%d machines are suspended for %v", len(all), d)
	for _, r := range all {
		r.Suspend(d)
	}
}

func (s *simulation) skewClock(d time.Duration, r *replica) {
	r.Skew = kernel.Choose(s.Rand, -24*time.Hour, -11*time.Minute, 2*time.Second, 11*time.Minute, time.Hour)
	s.Logf("the wall clock of %s is off by %v for %v", r, r.Skew, d)
	s.After(d, func() { r.Skew = 0 })
}

func (s *simulation) fillDisk(d time.Duration, r *replica) {
	r.Disk.SetRoom(s.Rand.IntN(10_000))
	s.Logf("the disk of %s is full for %v", r, d)
	s.After(d, func() {
		r.Disk.SetRoom(-1)
		r.restart(false)
	})
}
