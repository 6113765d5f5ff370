package latency

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/simtest"
)

const (
	hide   = "request,time=100ms,count=128,size=262144 ignore,kinds=PO-REQUEST drop,kinds=PO-REQUEST,peers="
	inline = "offer,time=900us,count=128,size=30000 ignore,kinds=PO-REQUEST"
)

// TestRatesLeaveRoomForAnAttack runs the attacks that take most bandwidth at the published loads: with both kinds of
// rates, and with every preset. Seeds that are multiples of five do not have the secure settings.
func TestRatesLeaveRoomForAnAttack(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, c := range []struct {
		seeds  []uint64
		length time.Duration
		attack string
	}{
		{[]uint64{49, 61, 49 + 4*cycle}, 30 * time.Second, hide + "3"},
		{[]uint64{57, 69, 69 + 4*cycle}, 30 * time.Second, hide + "4+5 drop,kinds=RECON+PREPARE+COMMIT"},
		{[]uint64{51, 63, 51 + cycle, 121, 127}, 2 * time.Second, inline},
	} {
		for _, seed := range c.seeds {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { expectBound(t, prepare(t, seed, c.length, c.attack)) })
		}
	}
}

// TestRatesForOtherLinks runs both presets on 100 Mbit/s, for which neither is made.
func TestRatesForOtherLinks(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed, attack := range map[uint64]string{61: hide + "3", 63: inline} {
		p := newPlan(seed, 4*time.Second)
		p.links.Uplink.Bits, p.links.Uplink.Queue = 8*int64(100*capacity.Mbit), time.Second/2
		p.large *= 10 // the bursts must remain a small part of the load
		strategy, err := shape.Parse(attack)
		if err != nil {
			t.Fatal(err)
		}
		r, err := p.newRun(Options{Seed: seed, Strategy: strategy})
		if err != nil {
			t.Fatal(err)
		}
		expectBound(t, r)
	}
}

// expectBound checks that a run carries its published load within the bound.
func expectBound(t *testing.T, r *run) {
	t.Helper()
	r.simulate(t.Context())
	p, report := r.plan, r.report
	t.Logf("%s: longest wait %v, bound %v", p, rounded(report.Longest), rounded(report.Bound))
	if report.Violation != "" {
		t.Error(report.Violation)
	}
	load := capacity.UnderAttack(r.epoch.Cluster, capacity.Uplink(p.links.Uplink.Bits/8))
	got := float64(report.Judged*p.charge(p.payload))/p.length.Seconds() + float64(p.burstRate(r.epoch.Wire.UpdateBytes))
	if want := float64(load.Bytes * p.correct().Len()); got < 0.95*want {
		t.Errorf("%.0f bytes per second were judged, want %.0f", got, want)
	}
}

// TestFittedRatesKeepTheBound checks that the lower rates of --uplink-mbit add at most a tenth to the bound.
func TestFittedRatesKeepTheBound(t *testing.T) {
	t.Parallel()
	for seed := uint64(49); seed <= 60; seed += 2 {
		usual, fitted := prepare(t, seed, 0, "none"), prepare(t, seed+12, 0, "none")
		fitted.plan.commit = usual.plan.commit
		if got := newLimits(fitted.plan, fitted.epoch.Setup).inView; 10*got > 11*usual.report.Bound {
			t.Errorf("%s: the bound grows from %v to %v", fitted.plan, usual.report.Bound, got)
		}
	}
}
