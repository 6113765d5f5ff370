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
// it hands them in again in the next one; if it stops, its clients go to the next replica.
type load struct {
	y    *dynasty
	last uint64
	open map[check.UpdateKey]*order
	took []time.Duration
}

// order is an update under way.
type order struct {
	update wire.Update
	to     *site
	term   *term // that has it; nil: none
}

func (l *load) submit() {
	// A period that divides the replicas' own would meet their commits always, or never, by chance of phase.
	l.y.After(10300*time.Microsecond, l.submit)
	sites := l.y.newest.sites
	l.last++
	u := wire.Update{Client: kernel.ClientID(int(l.last % 20)), Seq: uint64(kernel.Calendar)/1000 + l.last/20,
		Payload: make([]byte, 100)}
	o := &order{update: u, to: sites[int(l.last)%len(sites)]}
	key := check.UpdateKey{Client: u.Client, Seq: u.Seq}
	l.open[key] = o
	l.y.court.held[key] = &pledge{o.to, l.y.Now}
	for key, o := range l.open {
		if by := l.y.court.held[key].by; (by.term == nil || by.isIll()) && l.y.newest.History.Executed(key) {
			l.y.court.meets(sites[0].term, key, l.y.court.held[key]) // the next replica knows the result
			continue
		}
		for l.y.court.held[key].by.term == nil || l.y.court.held[key].by.isIll() {
			next := (slices.Index(sites, o.to) + 1) % len(sites)
			o.to, l.y.court.held[key].by = sites[next], sites[next]
		}
		if t := o.to.term; t != o.term && !t.Passive {
			o.term = t
			o.to.submit(o.update)
		}
	}
}

// cost is what a cluster of six is like under load for so long, in which one replica is renewed.
func cost(t *testing.T, long time.Duration, victim group.ID) (p99, most time.Duration, views int) {
	t.Helper()
	p := drawEpochs(1)
	p.net = kernel.NetPlan{LatencyMin: 100 * time.Microsecond, LatencyMax: time.Millisecond, TimelyMax: time.Millisecond,
		FIFO: true}
	p.commit, p.snapshot, p.look = time.Millisecond, 20*time.Millisecond, 20*time.Millisecond
	p.storm, p.changes, p.liars, p.bare = 0, 0, 0, true
	d := config.DefaultLimits()
	p.first.F, p.first.K, p.first.Rules = 1, 1, config.NewestRules
	c := &p.first.Limits
	c.OrdinalWindow, c.History, c.CheckpointOrdinals = d.OrdinalWindow, d.History, 1000
	y := newDynasty(&Options{Seed: 1}, p)
	l := &load{y: y, open: map[check.UpdateKey]*order{}}
	y.court.held = map[check.UpdateKey]*pledge{}
	y.court.redeemed = func(key check.UpdateKey, took time.Duration) {
		delete(l.open, key)
		l.took = append(l.took, took)
	}
	y.After(0, l.submit)
	if victim != 0 {
		y.At(clock.Instant(long/3), func() { y.loses(y.newest.sites[victim.Index()], time.Second) })
	}
	y.At(clock.Instant(long), func() { y.over = true })
	first := y.newest
	y.run()
	if v := y.Violation; v != nil {
		t.Fatalf("at %v: %s", v.At, v.What)
	}
	if victim != 0 && (y.report.Renewed != 1 || y.absent() != "") {
		t.Fatalf("%d replicas have new keys; %s", y.report.Renewed, y.absent())
	}
	for _, r := range []*reign{first, y.newest} {
		if r == first && victim == 0 {
			continue
		}
		views += int(r.View - uint64(r.Cluster.Epoch))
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
