package latency

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/simtest"
)

// lumps returns an attack that alternates a small request with an offer of many client signatures. The request is late,
// so both go into one proposal. The victims, which time the leader for the request, get the offer only there.
func lumps(interval time.Duration, victims string) string {
	return fmt.Sprintf("request,time=%s,count=8 offer,time=%[1]s,count=8,updates=240 "+
		"delay,kinds=PO-REQUEST,count=2,time=%s drop,kinds=PO-REQUEST,count=2,peers=%s "+
		"drop,kinds=PO-ACK+PREPARE+COMMIT ignore,kinds=FETCH", interval, interval/2, victims)
}

// TestInlinedSignatures attacks the preset local, whose leaders inline the most client signatures. Verifying one takes
// twice the usual time, on one core. No update may exceed the bound, and no correct leader may be replaced.
func TestInlinedSignatures(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	const flood = " repeat,time=200us,count=20"
	for name, c := range map[string]struct {
		seed    uint64
		length  time.Duration
		attack  string
		overdue bool // the attack is strong enough to cause warnings
	}{
		"origin":      {97, 12 * time.Second, lumps(55*time.Millisecond, "2+3"), true},
		"two origins": {101, 3 * time.Second, lumps(110*time.Millisecond, "2+3+4+5"), false},
		"flood":       {97, 3 * time.Second, lumps(55*time.Millisecond, "2+3") + flood, true},
		"bursts":      {101, 2 * time.Second, "offer,time=5ms,count=8,updates=90,period=60ms", false},
		"leader":      {98, 3 * time.Second, "offer,time=5ms,count=8,updates=240 drop,kinds=PO-REQUEST", false},
	} {
		t.Run(name, func(t *testing.T) {
			r, overdue := prepare(t, c.seed, c.length, c.attack), time.Duration(0)
			r.plan.small, r.plan.large = 50*time.Millisecond, time.Hour // load would lengthen the usual turnaround time
			r.At(0, func() {
				for _, s := range r.replicas {
					s.CPU.Cores, s.CPU.Costs.Verify = 1, 2*s.CPU.Costs.Verify
				}
			})
			r.repeat(1, 1<<62, func() time.Duration {
				overdue = max(overdue, r.replicas[2].core().Status().Judgement.Overdue)
				return 100 * time.Millisecond
			})
			r.simulate(t.Context())
			t.Logf("%s: overdue for %v; longest wait %v, bound %v", r.plan, rounded(overdue), rounded(r.report.Longest),
				rounded(r.report.Bound))
			if r.report.Violation != "" {
				t.Error(r.report.Violation)
			}
			if allowed := r.plan.node.Suspect.Overdue; c.overdue && (overdue < allowed/2 || overdue > allowed) {
				t.Errorf("want the leader to be overdue for %v to %v", allowed/2, allowed)
			}
		})
	}
}

// TestFullWindowBetweenSites keeps the window for offers full at n = 4, under the published loads of the preset wan.
// A Byzantine origin makes a correct leader carry its offers, and a Byzantine leader makes a peer fetch them.
func TestFullWindowBetweenSites(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	const full = "offer,time=20ms,count=64,size=3500 drop,kinds=PO-REQUEST,peers=2+3"
	const withheld = full + "+4 drop,kinds=PRE-PREPARE,peers=3"
	for seed, attack := range map[uint64]string{49: full, 61: full, 62: withheld, 50 + cycle: withheld} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { expectBound(t, prepare(t, seed, 20*time.Second, attack)) })
	}
}
