package node

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// TestClocksDiffer: replicas name the one whose calendar is wrong, and name it once.
func TestClocksDiffer(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 0, nil)
		c.openAll()
		for _, want := range []int{0, 1} {
			for range 6 {
				c.runAll(1, 1, 2, 3, 4)
				<-time.After(clockWindow / 2) // in the world of this test
			}
			for _, id := range []int{1, 3, 4} {
				said := c.logs[id-1].String()
				if strings.Count(said, "with NTP") != want || strings.Count(said, "replica=r2 ahead_s=180") != want {
					t.Errorf("r%d, want %d warnings of r2: %s", id, want, said)
				}
			}
			c.nodes[1].loop.clock.Pretend(clock.Jumps{Set: 3 * time.Minute})
		}
		for _, n := range c.nodes {
			n.CloseNow()
		}
	})
}

// TestWhoseClock: whoever differs from all others says so of itself, and f liars have nobody else taken for wrong.
func TestWhoseClock(t *testing.T) {
	t.Parallel()
	const hour = 3600
	for _, c := range []struct {
		name string
		lead [][3]float64 // of r2, r3 and r4, one after the other; 0 is not known
		want []string     // what is said of whom
	}{
		{"all agree", [][3]float64{{1, -1, 2}}, nil},
		{"one lies", [][3]float64{{1, hour, 1}, {1, -hour, 1}}, []string{"replica=r3"}},
		{"one lies before others are known", [][3]float64{{0, hour, 0}, {1, hour, 0}}, nil},
		{"this one is wrong", [][3]float64{{hour, 0, 0}, {hour, hour, 0}, {hour, hour, hour}}, []string{"replicas=r2,r3"}},
		{"this one is put right", [][3]float64{{hour, hour, hour}, {1, hour, 1}, {1, 1, 1}}, []string{"replicas=r2,r3,r4"}},
		{"one is put right, and wrong again", [][3]float64{{1, 1, hour}, {1, 1, 1}, {1, 1, hour}},
			[]string{"replica=r4", "replica=r4"}},
	} {
		said := new(logBuffer)
		w := clocks{log: slog.New(slog.NewTextHandler(said, nil)), f: 1}
		for _, step := range c.lead {
			var leads []ClockLead
			for i, lead := range step {
				if lead != 0 {
					leads = append(leads, ClockLead{Peer: i + 2, LeadS: lead})
				}
			}
			w.compare(leads)
		}
		lines := strings.Count(said.String(), "\n")
		for i, want := range c.want {
			if lines != len(c.want) || !strings.Contains(strings.Split(said.String(), "\n")[i], want) {
				t.Errorf("%s: want %s, said %s", c.name, c.want, said)
				break
			}
		}
		if len(c.want) == 0 && lines > 0 {
			t.Errorf("%s: said %s", c.name, said)
		}
	}
}
