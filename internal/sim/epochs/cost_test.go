package epochs

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/sim/simtest"
)

// load is clients that submit updates at a steady rate, each to a replica of its own. If that ends its epoch,
// it submits them again in the next one; if it stops, its clients go to the next replica.
type load struct {
	sim  *simulation
	last uint64
	open map[check.UpdateKey]*order
	took []time.Duration
}

// order is an update in flight.
type order struct {
	update  wire.Update
	to      *machine
	replica *replica // that has it; nil: none
}

const loadClients = 20

func (l *load) submit() {
	// A period that divides the replicas' own would meet their commits always, or never, by chance of phase.
	l.sim.After(10300*time.Microsecond, l.submit)
	sites := l.sim.newest.machines
	l.last++
	u := wire.Update{Client: kernel.ClientID(int(l.last % loadClients)),
		Seq: uint64(kernel.Calendar)/1000 + l.last/loadClients, Payload: make([]byte, 100)}
	o := &order{update: u, to: sites[int(l.last)%len(sites)]}
	key := check.UpdateKey{Client: u.Client, Seq: u.Seq}
	l.open[key] = o
	l.sim.checker.probes[key] = &probe{o.to, l.sim.Now}
	for key, o := range l.open {
		if by := l.sim.checker.probes[key].by; (by.replica == nil || by.mayNeedKey()) && l.sim.newest.History.Executed(key) {
			l.sim.checker.finishProbe(sites[0].replica, key, l.sim.checker.probes[key]) // the next replica knows the result
			continue
		}
		for l.sim.checker.probes[key].by.replica == nil || l.sim.checker.probes[key].by.mayNeedKey() {
			next := (slices.Index(sites, o.to) + 1) % len(sites)
			o.to, l.sim.checker.probes[key].by = sites[next], sites[next]
		}
		if r := o.to.replica; r != o.replica && !r.Passive {
			o.replica = r
			o.to.submit(o.update)
		}
	}
}

// cost is what a cluster of six is like under load for so long, in which one replica is renewed.
func cost(t *testing.T, duration time.Duration, victim group.ID) (p99, most time.Duration, views int) {
	t.Helper()
	p := drawPlan(1)
	p.net = kernel.NetPlan{LatencyMin: 100 * time.Microsecond, LatencyMax: time.Millisecond, TimelyMax: time.Millisecond,
		FIFO: true}
	p.commit, p.snapshot, p.look = time.Millisecond, 20*time.Millisecond, 20*time.Millisecond
	p.stableAt, p.changes, p.byzantine, p.scripted = 0, 0, 0, true
	d := config.DefaultLimits()
	p.first.F, p.first.K, p.first.Rules = 1, 1, config.NewestRules
	for i := range loadClients {
		p.first.Secure(kernel.ClientID(i))
	}
	c := &p.first.Limits
	c.OrdinalWindow, c.History, c.CheckpointOrdinals = d.OrdinalWindow, d.History, 1000
	s := newSimulation(&Options{Seed: 1}, p)
	l := &load{sim: s, open: map[check.UpdateKey]*order{}}
	s.checker.probes = map[check.UpdateKey]*probe{}
	s.checker.onProbe = func(key check.UpdateKey, took time.Duration) {
		delete(l.open, key)
		l.took = append(l.took, took)
	}
	s.After(0, l.submit)
	if victim != 0 {
		s.At(clock.Instant(duration/3), func() { s.loseDisk(s.newest.machines[victim.Index()], time.Second) })
	}
	s.At(clock.Instant(duration), func() { s.over = true })
	first := s.newest
	s.run()
	if v := s.Violation; v != nil {
		t.Fatalf("at %v: %s", v.At, v.What)
	}
	if victim != 0 && (s.report.Renewed != 1 || s.absent() != "") {
		t.Fatalf("%d replicas have new keys; %s", s.report.Renewed, s.absent())
	}
	for _, e := range []*epoch{first, s.newest} {
		if e == first && victim == 0 {
			continue
		}
		views += int(e.View - uint64(e.Cluster.Epoch))
	}
	slices.Sort(l.took)
	return l.took[len(l.took)*99/100], l.took[len(l.took)-1], views
}

// TestCostOfRenewal: in virtual time, renewing a follower changes p99 by less than a fifth, and costs no view
// change. Renewing the leader costs one.
func TestCostOfRenewal(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	const long = 12 * time.Second
	calm, most, _ := cost(t, long, 0)
	t.Logf("without a renewal: p99 %v, longest %v", calm, most)
	for victim, allowed := range map[group.ID]int{1: 1, 4: 0} { // r1 leads the first epoch, and r2 the next one
		p99, most, views := cost(t, long, victim)
		t.Logf("%s is renewed: p99 %v, longest %v, %d view changes", victim, p99, most, views)
		if views != allowed {
			t.Errorf("%s is renewed: %d view changes, not %d", victim, views, allowed)
		}
		if allowed == 0 && p99 > calm*6/5 {
			t.Errorf("%s is renewed: p99 is %v instead of %v", victim, p99, calm)
		}
	}
}
