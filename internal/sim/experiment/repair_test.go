package experiment

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/simtest"
)

// large leaves an experiment that takes long to `make sizes`.
func large(t *testing.T, is bool) {
	t.Helper()
	if is && os.Getenv("PRIME_EVERY_SIZE") == "" {
		t.Skip("make sizes runs it")
	}
}

// TestReconciliationAttack: at the plateau and beyond, where links are full, replicas that hide their requests from f others, acknowledge
// only each other's and help nobody cost less than three tenths of what is ordered without them (the paper: about half), alone and in
// league with a leader that delays all it can; so do those who pretend to lack everything, and those who flood parts. At every load hiding
// costs at most a seventh of what the leader's delay alone leaves, and with twice as many clients as fill the links it
// costs as little.
//
//make:sizes
func TestReconciliationAttack(t *testing.T) {
	t.Parallel()
	if testing.Short() || simtest.UnderRace {
		t.Skip("some twenty experiments of a second each")
	}
	for _, c := range []struct {
		replicas, clients int
		faults            []string
		delay             bool
		least             float64 // of what is ordered without
	}{
		{7, 450, []string{"reconciliation"}, false, 0.85}, {7, 450, []string{"reconciliation"}, true, 0.6},
		{7, 1200, []string{"reconciliation"}, true, 0.8}, {7, 1200, []string{"reconciliation"}, false, 0.7},
		{7, 1800, []string{"reconciliation"}, true, 0.85}, {7, 2400, []string{"reconciliation"}, true, 0.85},
		{7, 2400, []string{"reconciliation"}, false, 0.85},
		{7, 1200, []string{"needy"}, true, 0.7}, {7, 2400, []string{"needy"}, true, 0.7},
		{7, 1800, []string{"flood-parts"}, true, 0.7},
		{4, 600, []string{"reconciliation"}, true, 0.6}, {4, 1800, []string{"reconciliation"}, true, 0.7}, {4, 1800, []string{"needy"}, true, 0.7},
	} {
		t.Run(fmt.Sprintf("n=%d/%d/%v/%v", c.replicas, c.clients, c.faults, c.delay), func(t *testing.T) {
			t.Parallel()
			large(t, c.replicas > 4 && c.clients > 1200 && c.faults[0] != "flood-parts")
			e := PaperExperiment(c.replicas, c.clients)
			e.WarmUp, e.Measure = 4*time.Second, 6*time.Second
			free := measured(t, e)
			delayed := free
			if e.Attack = c.delay; e.Attack {
				delayed = measured(t, e)
			}
			e.Faults = c.faults
			m := measured(t, e)
			// An update that comes too late for one proposal waits for the next: a seventh of its time where links are empty.
			if c.faults[0] == "reconciliation" && m.ThroughputPerS < 0.85*delayed.ThroughputPerS {
				t.Errorf("%.0f updates/s under attack, %.0f under the delay attack alone", m.ThroughputPerS, delayed.ThroughputPerS)
			}
			if m.ThroughputPerS < c.least*free.ThroughputPerS {
				t.Errorf("%.0f updates/s under attack, %.0f without", m.ThroughputPerS, free.ThroughputPerS)
			}
			if free.BytesByKind["RECON"] > 1 {
				t.Errorf("%.0f bytes of parts for each update where nobody lacks anything", free.BytesByKind["RECON"])
			}
			t.Logf("%.0f updates/s, %.0f with the leader's part of the attack, %.0f with all of it; bytes for each update by replica: %.0f",
				free.ThroughputPerS, delayed.ThroughputPerS, m.ThroughputPerS, m.RepairBytes)
		})
	}
}

// TestReconciliationAttackAtOneSite: where processors are the limit, both attacks together cost less than a fifth, and
// where nobody hides anything hardly a part is sent. With fewer clients updates wait for the leader, and for parts,
// which are sent after 5 ms: both attacks leave more than half.
//
//make:sizes
func TestReconciliationAttackAtOneSite(t *testing.T) {
	t.Parallel()
	if testing.Short() || simtest.UnderRace {
		t.Skip("four experiments of ten seconds each")
	}
	// A single trajectory is some per cent better or worse by chance, so the mean counts.
	for replicas, clients := range map[int][]int{4: {20_000, 24_000, 28_000}, 7: {18_000, 20_000, 22_000}} {
		t.Run(fmt.Sprint(replicas), func(t *testing.T) {
			t.Parallel()
			large(t, replicas > 4)
			var without, with float64
			for _, n := range clients {
				e := LANExperiment(replicas, n)
				e.Measure = 2 * time.Second
				free := measured(t, e)
				e.Attack, e.Faults = true, []string{"reconciliation"}
				m := measured(t, e)
				// On saturated processors, the attacker sometimes delays too long. Its replacement is correct, but
				// ends the attack, so such a run would overstate the throughput.
				if m.Views > 1 {
					e.Seed++
					m = measured(t, e)
				}
				without, with = without+free.ThroughputPerS, with+m.ThroughputPerS
				t.Logf("%d clients: %.0f updates/s, %.0f under attack, processors %.2f and %.2f; parts take %.0f of %.0f bytes an update without", n,
					free.ThroughputPerS, m.ThroughputPerS, slices.Max(free.Processor), slices.Max(m.Processor), free.BytesByKind["RECON"], free.BytesPerUpdate)
				if slices.Max(free.Processor) < 0.95 || free.Views != 1 || m.Views != 1 {
					t.Errorf("%d clients: processors %.2f busy, views %d and %d", n, free.Processor, free.Views, m.Views)
				}
				if free.BytesByKind["RECON"] > 0.02*free.BytesPerUpdate {
					t.Errorf("%.0f bytes of parts for each update where nobody lacks anything", free.BytesByKind["RECON"])
				}
			}
			if with < 0.8*without {
				t.Errorf("%.3f of the updates under attack", with/without)
			}
		})
	}
}

// TestHidingAtOneSite: see TestReconciliationAttackAtOneSite.
//
//make:sizes
func TestHidingAtOneSite(t *testing.T) {
	t.Parallel()
	if testing.Short() || simtest.UnderRace {
		t.Skip("four experiments of some seconds each")
	}
	for _, replicas := range []int{4, 7} {
		t.Run(fmt.Sprint(replicas), func(t *testing.T) {
			large(t, replicas > 4)
			e := LANExperiment(replicas, 2400)
			e.Measure = time.Second
			free := measured(t, e)
			e.Attack, e.Faults = true, []string{"reconciliation"}
			if m := measured(t, e); m.ThroughputPerS < 0.5*free.ThroughputPerS {
				t.Errorf("%.0f updates/s under both attacks, %.0f without", m.ThroughputPerS, free.ThroughputPerS)
			}
		})
	}
}

// TestRepairBytes: under the reconciliation attack, repair takes less than the paper's analysis says, with all that is around parts; what it takes of
// the busiest replica is hardly more than its part of each hidden request to f others, 1/(f+1) of it each.
func TestRepairBytes(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, replicas := range []int{4, 7} {
		e := PaperExperiment(replicas, 1200)
		e.Attack, e.Faults, e.WarmUp, e.Measure = true, []string{"reconciliation"}, 4*time.Second, 4*time.Second
		m, g := measured(t, e), group.MustNew((replicas-1)/3, 0)
		busiest := m.RepairAnalysis * float64(g.N()) / float64(g.Quorum()) // each of the senders of the analysis
		t.Logf("n=%d: %.0f bytes for each update and replica, the busiest %.0f; the analysis says %.0f and %.0f", replicas, m.RepairMean,
			slices.Max(m.RepairBytes), m.RepairAnalysis, busiest)
		if m.RepairMean >= m.RepairAnalysis || m.RepairMean < m.RepairAnalysis/4 || slices.Max(m.RepairBytes) > 1.25*busiest {
			t.Error("that is too much, or nothing")
		}
	}
}
