package running

import (
	"log/slog"
	"os"
	"runtime"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/address"
)

// maxReplicasPerCPU is the density up to which the CPUs are divided. It lies between measured points: on two CPUs,
// dividing them helps four replicas, makes no difference to ten, and slows 13 down.
const maxReplicasPerCPU = 4

// shareCPUs limits this process to its share of the CPUs if the whole cluster runs on this machine. Otherwise each
// replica's scheduler would wake threads for CPUs that the other replicas are using. The cost is that the leader
// cannot use idle CPUs, and that Go no longer follows changes of a cgroup's limit.
func shareCPUs(cfg config.Config, log *slog.Logger) {
	cpus := runtime.GOMAXPROCS(0)
	if share := cpuShare(cfg, cpus); share < cpus && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(share)
		log.Debug("sharing this machine's CPUs with the other replicas; set GOMAXPROCS to override", "cpus", share)
	}
}

// cpuShare returns how many of the available CPUs a replica uses at a time. Loopback addresses alone do not show that
// the cluster is on one machine, because they may be tunnels.
func cpuShare(cfg config.Config, cpus int) int {
	replicas := cfg.Cluster.Replicas
	if cfg.Node.Preset != config.PresetLocal || len(replicas) > maxReplicasPerCPU*cpus {
		return cpus
	}
	for _, r := range replicas {
		if !address.Loopback(r.PeerAddress) {
			return cpus
		}
	}
	return (cpus + len(replicas) - 1) / len(replicas)
}
