package driver

import (
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/attack"
	"github.com/primebft/prime/internal/sim/kernel"
)

// With Options.Mixed every replica gets a node.toml of its own, which reaches its host by the production mapping, and
// an application of its own kind. The workload has the updates for which execution rules matter. All of that is drawn
// from a separate random stream, so runs without the option do not depend on it.

// DrawNode draws a node.toml from the LAN preset: the storage mode, the queues, and whether suspect.ping is "0s".
func DrawNode(rng *rand.Rand) config.Node {
	n := config.LAN()
	if rng.IntN(3) == 0 {
		n.Storage.Mode = config.StorageEphemeral
	}
	n.Suspect.Ping = kernel.Choose(rng, 0, 0, 10*time.Millisecond, 100*time.Millisecond, 400*time.Millisecond)
	q := &n.Queues
	size := func(least, preset int) int { return kernel.Choose(rng, least, least, preset, 1<<30) }
	q.SubmitBytes, q.RequestBytes = size(64<<10, q.SubmitBytes), size(1<<10, q.RequestBytes)
	q.HistoryBytes, q.DeliverBytes = size(1<<20, q.HistoryBytes), size(1<<20, q.DeliverBytes)
	q.ReplyBytes, q.WatchBytes = size(64<<10, q.ReplyBytes), size(64<<10, q.WatchBytes)
	return n
}

// DrawAttacks names the behaviours of one Byzantine replica: usually one, sometimes two stacked.
func DrawAttacks(rng *rand.Rand, leads bool) []string {
	var fit []attack.Behaviour
	only := leads && rng.IntN(2) == 0 // misuse of the lead, rather than anything
	for _, b := range attack.Behaviours() {
		if !b.Apart && (b.Leader == leads || !only && !b.Leader) {
			fit = append(fit, b)
		}
	}
	names := []string{kernel.Choose(rng, fit...).Name}
	if rng.IntN(5) == 0 && names[0] != "agree" {
		return append(names, "agree") // an accomplice of itself
	}
	if rng.IntN(4) == 0 {
		if second := kernel.Choose(rng, fit...).Name; second != names[0] {
			names = append(names, second)
		}
	}
	return names
}
