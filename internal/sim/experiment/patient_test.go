package experiment

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/simtest"
)

// TestPatientLeader: at one site, where nothing but the leader is slow, a leader that delays for as long as it
// keeps its place makes the median latency no more than twice what six ways take without an attack. It can
// always deny updates the four ways. What a leader may ever take, which is made for machines that stand still, does not
// matter there.
func TestPatientLeader(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for clients, sixWaysMS := range map[int]float64{10: 4, 100: 4, 400: 6.2} {
		e := LANExperiment(4, clients)
		e.Measure = time.Second
		free := measured(t, e)
		e.Attack = true
		slow := measured(t, e)
		if slow.LatencyMS.P50 > 2*sixWaysMS || slow.TurnaroundMS < 1.3*free.TurnaroundMS {
			t.Errorf("%d clients: the median is %.1f ms and the turnaround %.1f ms, without an attack %.1f ms and %.1f ms",
				clients, slow.LatencyMS.P50, slow.TurnaroundMS, free.LatencyMS.P50, free.TurnaroundMS)
		}
		if free.Views != 1 || slow.Views != 1 {
			t.Errorf("%d clients: view %d, and %d under attack: a leader that is quick enough is replaced", clients,
				free.Views, slow.Views)
		}
		if e.Node.Suspect.Overdue = 0; clients == 100 {
			if m := measured(t, e); m.LatencyMS.P50 < 5*free.LatencyMS.P50 {
				t.Errorf("the median is %.1f ms even where what is usual is not judged: this is no attack", m.LatencyMS.P50)
			}
		}
	}
}
