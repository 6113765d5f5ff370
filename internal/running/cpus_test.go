package running

import (
	"log/slog"
	"runtime"
	"slices"
	"testing"

	"github.com/primebft/prime/config"
)

func TestShareCPUs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		name        string
		preset      config.Preset
		lastAddress string
		variable    string
		cpus, want  int
	}{
		{"fewer CPUs than replicas", config.PresetLocal, "127.0.0.1:7106", "", 2, 1},
		{"equal shares", config.PresetLocal, "[::1]:7106", "", 8, 2},
		{"rounded up", config.PresetLocal, "localhost:7106", "", 10, 3},
		{"GOMAXPROCS is set", config.PresetLocal, "127.0.0.1:7106", "8", 8, 8},
		{"another machine", config.PresetLocal, "192.0.2.1:7106", "", 8, 8},
		{"tunnels", config.PresetLAN, "127.0.0.1:7106", "", 8, 8},
	} {
		var cfg config.Config
		cfg.Node.Preset = c.preset
		cfg.Cluster.Replicas = slices.Repeat([]config.Replica{{PeerAddress: "127.0.0.1:7100"}}, 4)
		cfg.Cluster.Replicas[3].PeerAddress = c.lastAddress
		t.Setenv("GOMAXPROCS", c.variable)
		runtime.GOMAXPROCS(c.cpus)
		shareCPUs(cfg, slog.New(slog.DiscardHandler))
		if got := runtime.GOMAXPROCS(0); got != c.want {
			t.Errorf("%s: the replica uses %d of %d CPUs, want %d", c.name, got, c.cpus, c.want)
		}
	}
}

func TestCPUShareOfLargeClusters(t *testing.T) {
	for _, c := range []struct{ replicas, cpus, want int }{{8, 2, 1}, {9, 2, 2}, {13, 2, 2}, {13, 4, 1}} {
		var cfg config.Config
		cfg.Node.Preset = config.PresetLocal
		cfg.Cluster.Replicas = slices.Repeat([]config.Replica{{PeerAddress: "127.0.0.1:7100"}}, c.replicas)
		if got := cpuShare(cfg, c.cpus); got != c.want {
			t.Errorf("each of %d replicas uses %d of %d CPUs, want %d", c.replicas, got, c.cpus, c.want)
		}
	}
}
