package experiment_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/primebft/prime/internal/sim/simtest"
)

// TestManyClientsTakeTheFastPath counts the work for 240 clients that each sign one update, while all replicas share a
// CPU. Under rules 8, most requests are preordered, and an update takes 3.0 steps at n = 4 and 6.9 at n = 7.
func TestManyClientsTakeTheFastPath(t *testing.T) {
	simtest.NotUnderRace(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for n, mostSteps := range map[int]float64{4: 2, 7: 4} {
		t.Run(fmt.Sprint("n=", n), func(t *testing.T) {
			l, work := load{callers: 240 / n, clients: 240 / n, updates: 3000, sharing: n}, map[string]float64{}
			c, updates := l.run(t, work), float64(l.updates)
			t.Logf("%.0f updates/s, %.0f per ordinal; per update %.2f steps and %.1f bytes of PO-ACKs",
				updates/c.took.Seconds(), updates/work["ordinals"], work["steps"]/updates, float64(c.ackBytes)/updates)
			if work["steps"] > mostSteps*updates {
				t.Errorf("want at most %v steps per update", mostSteps)
			}
		})
	}
}
