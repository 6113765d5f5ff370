package load

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/bench"
)

// TestPicture: what the lines say.
func TestPicture(t *testing.T) {
	t.Parallel()
	fate := func(id int) string {
		if id == 3 {
			return "down: killed"
		}
		return ""
	}
	p := &Picture{Title: "Prime", Duration: 10 * time.Second, Fate: fate, leader: 1, view: 1,
		rates: []float64{0, 500, 1000}, p50: 2.5}
	p.last = bench.Snapshot{Acknowledged: 4321, Ordinals: map[int]uint64{1: 70, 2: 71, 3: 20, 4: 70}}
	text := strings.Join(p.render(5*time.Second), "\n")
	for _, want := range []string{"Prime", strings.Repeat("█", 20) + "░", "5.0 s of 10s", "1,000/s  ▁▅█", "p50 2.5 ms", "4,321 acknowledged",
		"r1   ordinal        70   leads view 1", "r3   ordinal        20   down: killed"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
}
