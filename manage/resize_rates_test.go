package manage

import (
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/survey"
)

func TestGrowingClusterIsToldItsUplink(t *testing.T) {
	cluster := func(f, kib int) config.Cluster {
		c := config.Cluster{F: f, Rules: config.NewestRules, Limits: config.PresetWAN.Limits(4)}
		c.Limits.OriginRate = kib << 10
		for i := range 3*f + 1 {
			c.Replicas = append(c.Replicas, config.Replica{ID: i + 1, PublicKey: append(make([]byte, 31), byte(i))})
		}
		return c
	}
	for kib, want := range map[int]string{284: "26 Mbit/s instead of 10", 111: ""} {
		var said string
		p := &plan{call: &call{options: Cluster{Progress: func(p Progress) { said += p.Text }}},
			running: &survey.Running{Cluster: cluster(1, 284)}, next: cluster(2, kib)}
		p.show()
		if !strings.Contains(said, want) || want == "" && strings.Contains(said, "Mbit/s") {
			t.Errorf("%d KiB/s: want %q in %s", kib, want, said)
		}
	}
}
