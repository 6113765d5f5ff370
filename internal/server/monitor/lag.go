package monitor

import (
	"fmt"

	"github.com/primebft/prime/internal/sys/health"
)

// lagSamples is for how many consecutive seconds a replica must be behind before that is reported.
const lagSamples = 10

// lag detects that this replica stays behind. Flow control follows the fastest quorum, so the cluster does not wait.
type lag struct {
	k       int    // unavailable replicas that the cluster tolerates
	target  uint64 // of the previous sample
	samples int    // consecutive ones in which the replica was behind
}

// sample is called once a second. target is an ordinal that f+1 peers have executed, so Byzantine replicas cannot raise
// it. A replica is behind if it has not executed the target of a second ago, whatever the rate of ordinals is.
func (l *lag) sample(executed, target uint64, warnings *health.List) {
	if l.samples++; executed >= l.target {
		l.samples = 0
	}
	if l.target = target; l.samples < lagSamples {
		warnings.End(health.Behind)
		return
	}
	cost := fmt.Sprintf("it uses up one of the k = %d unavailable replicas that the cluster tolerates", l.k)
	if l.k == 0 {
		cost = "with k = 0, it uses up one of the f faults that the latency bound allows for"
	}
	warnings.Begin(health.Behind, fmt.Sprintf("this replica stays behind its peers, now by %d ordinals: %s; "+
		"unless it is recovering, check its CPU, disk and links, or reduce the load", max(target, executed)-executed, cost))
}
