package bound_test

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/figures"
)

const ms = time.Millisecond

// settings returns those of a new cluster of four replicas.
func settings(t *testing.T, preset config.Preset, rules int) bound.Settings {
	t.Helper()
	node, _ := preset.Node()
	cluster := config.Cluster{F: 1, Rules: rules, Limits: preset.Limits(4)}
	shared, err := host.NewShared(cluster)
	if err != nil {
		t.Fatal(err)
	}
	return bound.SettingsOf(shared.CoreConfig(host.LocalOf(node, cluster)))
}

func TestBoundStaysCloseToRelease4(t *testing.T) {
	release4 := map[config.Preset]time.Duration{config.PresetLAN: 441 * ms, config.PresetWAN: 2120 * ms}
	for preset, released := range release4 {
		if got := bound.Published(settings(t, preset, 6), 0).View; got != released {
			t.Errorf("%s, rules 6: %v, want %v", preset, got, released)
		}
		if got := bound.Published(settings(t, preset, feature.Newest), 0).View; got > released*5/4 {
			t.Errorf("%s: %v is more than 1.25 times %v", preset, got, released)
		}
	}
}

// TestSpecificationHasTheFigures keeps the table of docs/spec/latency-bound.md equal to the computed terms.
func TestSpecificationHasTheFigures(t *testing.T) {
	page, err := os.ReadFile("../../../docs/spec/latency-bound.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{}
	for _, preset := range []config.Preset{config.PresetLAN, config.PresetWAN} {
		node, _ := preset.Node()
		b := bound.Published(settings(t, preset, feature.Newest), 0)
		for name, term := range map[string]time.Duration{
			"B": b.View, "V": b.ViewChange, "P": b.Blacklist, "A + V": b.Abstention + b.ViewChange,
			"E + B": b.EpochChange(bound.Handoff{Dial: node.Network.DialMin}),
			"R":     b.Recovery(bound.Outage{}), "R + R_state": b.Recovery(bound.Outage{Checkpoint: true}),
			"R + R_state + R_retry": b.Recovery(bound.Outage{Checkpoint: true}) + b.Retries(),
		} {
			rows[name] += " " + figures.Thousands(figures.Milliseconds(term.Round(ms))) + " |"
		}
	}
	for name, cells := range rows {
		if row := "| " + name + " |" + cells; !strings.Contains(string(page), row) {
			t.Errorf("the specification lacks the row %s", row)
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
	const idle, checkpoint = 1905 * ms, 7980 * ms
	for name, c := range map[string]struct {
		outage bound.Outage
		want   time.Duration
	}{
		"nothing missed": {bound.Outage{Start: 5 * ms}, idle + 5*ms},
		"catch-up":       {bound.Outage{MissedBytes: 3000, Rate: 1000}, idle + 3000*ms},
		"under load":     {bound.Outage{MissedBytes: 3000, Rate: 1000, Load: 500}, 2 * (idle + 3000*ms)},
		"paced":          {bound.Outage{MissedBytes: 128 << 20}, idle + 2000*ms},
		"saturated":      {bound.Outage{Rate: 1000, Load: 1000}, bound.Unbounded},
		"overflow":       {bound.Outage{MissedBytes: 1 << 62, Rate: 1}, bound.Unbounded},
		"checkpoint": {bound.Outage{Checkpoint: true, Snapshot: 100 * ms, StateBytes: 2000, Rate: 1000},
			idle + checkpoint + 1000*ms + 4000*ms},
	} {
		if got := terms.Recovery(c.outage); (got - c.want).Abs() > time.Microsecond {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// TestOnlySharedMachinesWaitLonger compares B, the bound under a correct leader, and R with those of release 1.8.0.
// Only the preset local with more than four replicas may differ, whatever suspect.delta is.
func TestOnlySharedMachinesWaitLonger(t *testing.T) {
	for _, c := range []struct {
		preset config.Preset
		f      int
		delta  time.Duration // 0: that of a new cluster
		want   string
	}{
		{config.PresetLAN, 1, 0, "475 346 1905"},
		{config.PresetLAN, 2, 0, "484 355 2305"},
		{config.PresetLAN, 4, 0, "495 366 3105"},
		{config.PresetLAN, 4, time.Second, "1470 366 3105"},
		{config.PresetWAN, 2, 0, "3034 2426 13700"},
		{config.PresetWAN, 4, time.Second, "4809 3301 25977"},
		{config.PresetLocal, 1, time.Second, "2922 1530 2785"},
		{config.PresetLocal, 4, 0, "4351 3692 5905"}, // 1.8.0 had 2422 1530 3985
	} {
		n := 3*c.f + 1
		node, _ := c.preset.NodeFor(n)
		node.Suspect.Delta = cmp.Or(c.delta, node.Suspect.Delta)
		cluster := config.Cluster{F: c.f, Rules: feature.Newest, Limits: c.preset.Limits(n)}
		for id := 1; id <= n; id++ {
			cluster.Replicas = append(cluster.Replicas, config.Replica{ID: id, PublicKey: make([]byte, 32)})
		}
		shared, err := host.NewShared(cluster)
		if err != nil {
			t.Fatal(err)
		}
		b := bound.Published(bound.SettingsOf(shared.CoreConfig(host.LocalOf(node, cluster))), 0)
		got := fmt.Sprint(int(b.View/ms), int(b.CorrectLeader/ms), int(b.Recovery(bound.Outage{})/ms))
		if got != c.want {
			t.Errorf("%s, n = %d, delta %v: %q ms, want %s", c.preset, n, node.Suspect.Delta, got, c.want)
		}
	}
}
