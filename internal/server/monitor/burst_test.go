package monitor

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/engine/host"
)

func TestHigherRateKeepsTheBound(t *testing.T) {
	for _, size := range []config.Cluster{{F: 1}, {F: 1, K: 1}, {F: 2}} {
		for _, u := range []capacity.Uplink{10 * capacity.Mbit, 50 * capacity.Mbit} {
			c, n := size, 3*size.F+2*size.K+1
			c.Rules, c.Limits = config.NewestRules, config.PresetWAN.Limits(n)
			view := func(l config.Limits, uplinkBits int64) time.Duration {
				cfg := config.Config{Cluster: c, Node: config.WAN()}
				cfg.Cluster.Limits, cfg.Node.Network.UplinkBits = l, uplinkBits
				shared, err := host.NewShared(cfg.Cluster)
				if err != nil {
					t.Fatal(err)
				}
				return Bound(shared, &cfg, &Judgement{}).View
			}
			low, high := capacity.FitUnpaced(c, u), capacity.Fit(c, u)
			for _, change := range [][2]config.Limits{{low, high}, {low, low}, {c.Limits, c.Limits}} {
				// Without the setting, a replica assumes the slowest uplink that its rate allows, from 10 Mbit/s on.
				before, after := view(change[0], u.PacedBits()), view(change[1], u.PacedBits())
				if unknown := view(change[0], 0); after != before || unknown < before || unknown > before*103/100 ||
					u == capacity.Reference && unknown != before {
					t.Errorf("n = %d, %d Mbit/s: pacing and a rate of %d change the bound from %v to %v",
						n, u.Mbits(), change[1].OriginRate, before, after)
				}
			}
		}
	}
}
