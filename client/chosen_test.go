package client

import (
	"crypto/ed25519"
	"testing"

	"github.com/primebft/prime/config"
)

// A window that the program has chosen must outlast a reconfiguration. The first value is a control.
func TestReconfigurationKeepsTheWindow(t *testing.T) {
	cluster := firstEpoch()
	for _, window := range []int{1024, 1, 2048} {
		cfg, next := FromCluster(cluster, NewKey()), cluster
		cfg.Window, next.Epoch = window, 2
		if after, err := cfg.after(next); err != nil || after.Window != window {
			t.Errorf("a window of %d became %d (error: %v)", window, after.Window, err)
		}
	}
}

func firstEpoch() config.Cluster {
	cluster := config.Cluster{Epoch: 1, F: 1, Rules: config.NewestRules, Limits: config.DefaultLimits()}
	for id := 1; id <= 4; id++ {
		key := NewKey().Public().(ed25519.PublicKey)
		cluster.Replicas = append(cluster.Replicas, config.Replica{ID: id, PublicKey: key})
	}
	return cluster
}

func TestChosenLimitsOutlastThoseOfTheCluster(t *testing.T) {
	type limits struct{ window, update, buffer int }
	epochs := []limits{{window: 2048, update: 1 << 20}, {window: 64, update: 500}, {window: 1024, update: 4000}}
	for chosen, want := range map[limits][]limits{
		{}:                        {{2048, 1 << 20, 16 << 20}, {64, 500, 16 << 20}, {1024, 4000, 16 << 20}},
		{100, 1000, 2000}:         {{100, 1000, 2000}, {64, 500, 2000}, {100, 1000, 2000}},
		{64, 500, 500}:            {{64, 500, 500}, {64, 500, 500}, {64, 500, 500}},
		{1024, 64 << 10, 1 << 17}: {{2048, 1 << 20, 1 << 20}, {64, 500, 1 << 17}, {1024, 4000, 1 << 17}},
	} {
		cluster := firstEpoch()
		cfg := FromCluster(cluster, NewKey())
		cfg.Window, cfg.UpdateBytes, cfg.BufferBytes = chosen.window, chosen.update, chosen.buffer
		err := cfg.fill()
		if err != nil {
			t.Fatal(err)
		}
		for i, l := range epochs {
			cluster.Epoch++
			cluster.Limits.SessionWindow, cluster.Limits.UpdateBytes = l.window, l.update
			cfg, err = cfg.after(cluster)
			if got := (limits{cfg.Window, cfg.UpdateBytes, cfg.BufferBytes}); err != nil || got != want[i] {
				t.Errorf("%v became %v in epoch %d, want %v (error: %v)", chosen, got, cluster.Epoch, want[i], err)
			}
		}
	}
}
