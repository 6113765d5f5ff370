package bound_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/feature"
)

const ms = time.Millisecond

// settings returns those of a new cluster of four replicas.
func settings(t *testing.T, preset config.Preset, rules int) bound.Settings {
	t.Helper()
	node, _ := preset.Node()
	cluster := config.Cluster{F: 1, Rules: rules, Limits: config.DefaultLimits()}
	shared, err := host.NewShared(cluster)
	if err != nil {
		t.Fatal(err)
	}
	return bound.SettingsOf(shared.CoreConfig(host.LocalOf(node, cluster)))
}

func TestBoundStaysCloseToRelease4(t *testing.T) {
	for preset, released := range map[config.Preset]time.Duration{config.PresetLAN: 441 * ms, config.PresetWAN: 2120 * ms} {
		if got := bound.Published(settings(t, preset, 6), 0).View; got != released {
			t.Errorf("%s, rules 6: %v, want %v", preset, got, released)
		}
		if got := bound.Published(settings(t, preset, feature.Newest), 0).View; got > released*5/4 {
			t.Errorf("%s: %v is more than 1.25 times %v", preset, got, released)
		}
	}
}

func TestEachInputCounts(t *testing.T) {
	lan := settings(t, config.PresetLAN, 6)
	uneven := lan
	uneven.Others = []core.Timing{lan.Timing}
	uneven.Others[0].Matrix += 7 * ms
	for name, c := range map[string]struct {
		s    bound.Settings
		d    bound.Delays
		want time.Duration
	}{
		"timers only":   {lan, bound.Delays{}, 157 * ms},
		"no fast path":  {settings(t, config.PresetLAN, 3), bound.Delays{}, 111 * ms},
		"slower peer":   {uneven, bound.Delays{}, (157 + 7) * ms},
		"BOUNDED delay": {lan, bound.Delays{Bounded: ms}, (157 + 14) * ms},
		"TIMELY delay":  {lan, bound.Delays{Timely: 20 * ms}, (157 + 50) * ms},
		"commit":        {lan, bound.Delays{Commit: 2 * ms}, (157 + 14*5) * ms},
		"held PONGs":    {lan, bound.Delays{PongHold: 40 * ms}, (157 + 50) * ms},
		"coding":        {lan, bound.Delays{Coding: 3 * ms}, (157 + 6) * ms},
		"half speed":    {lan, bound.Delays{DriftPPM: 500_000}, 2 * 157 * ms},
	} {
		if got := bound.Compute(c.s, c.d).View; got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestRecovery(t *testing.T) {
	terms := bound.Published(settings(t, config.PresetLAN, feature.Newest), 0)
	const idle, checkpoint = 1905 * ms, 3260 * ms
	for name, c := range map[string]struct {
		outage bound.Outage
		want   time.Duration
	}{
		"nothing missed": {bound.Outage{Start: 5 * ms}, idle + 5*ms},
		"catch-up":       {bound.Outage{MissedBytes: 3000, Rate: 1000}, idle + 3000*ms},
		"under load":     {bound.Outage{MissedBytes: 3000, Rate: 1000, Load: 500}, 2 * (idle + 3000*ms)},
		"saturated":      {bound.Outage{Rate: 1000, Load: 1000}, bound.Unbounded},
		"overflow":       {bound.Outage{MissedBytes: 1 << 62, Rate: 1}, bound.Unbounded},
		"checkpoint": {bound.Outage{Checkpoint: true, Snapshot: 100 * ms, StateBytes: 2000, Rate: 1000},
			idle + checkpoint + 500*ms + 2000*ms},
	} {
		if got := terms.Recovery(c.outage); (got - c.want).Abs() > time.Microsecond {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
