package capacity

import (
	"testing"

	"github.com/primebft/prime/config"
)

func cluster(p config.Preset, f, k int) config.Cluster {
	return config.Cluster{F: f, K: k, Rules: config.NewestRules, Limits: p.Limits(3*f + 2*k + 1)}
}

// TestFittedLoad checks that the correct replicas alone may submit a fifth of what the links carry without faults.
func TestFittedLoad(t *testing.T) {
	for preset, slowest := range map[config.Preset]Uplink{config.PresetLAN: SlowestLAN, config.PresetWAN: Slowest} {
		for _, c := range []config.Cluster{cluster(preset, 1, 0), cluster(preset, 1, 1), cluster(preset, 2, 0)} {
			for _, u := range []Uplink{slowest, 10 * slowest} {
				c, n := c, peers(c)+1
				c.Limits = Fit(c, u)
				if load, links := (n-c.F)*UnderAttack(c, u).Bytes, n*int(u)/(n-1); 5*load < links || Sufficient(c) > u {
					t.Errorf("%s, n = %d, %d Mbit/s: %d of %d bytes per second", preset, n, u.Mbits(), load, links)
				}
			}
		}
	}
}

func TestFastLinksDoNotRaiseTheRateWithoutLimit(t *testing.T) {
	for preset, want := range map[config.Preset]int{config.PresetLAN: 64 << 20, config.PresetWAN: 1632 * kib} {
		if got := Fit(cluster(preset, 1, 0), 1_000_000*Mbit).OriginRate; got != want {
			t.Errorf("%s: got %d bytes per second, want %d", preset, got, want)
		}
	}
}

func TestDefaultLoad(t *testing.T) {
	c := cluster(config.PresetLAN, 1, 0)
	for mbit, want := range map[Uplink]Load{1610: {}, 1611: {3_355_440, 2500}, 4027: {48_318_336, 2500}} {
		if got := UnderAttack(c, mbit*Mbit); got != want {
			t.Errorf("%d Mbit/s: got %v, want %v", mbit, got, want)
		}
	}
	if c.Rules = 6; UnderAttack(c, 10_000*Mbit) != (Load{}) {
		t.Error("a cluster without rate limits has a load")
	}
}
