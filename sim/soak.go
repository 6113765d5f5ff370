package sim

import (
	"io"
	"time"

	"github.com/primebft/prime/internal/sim/soak"
)

// Turns is how many times a soak simulation reaches each limit of its cluster, unless [LifeOptions.Long] or
// [LifeOptions.Delivered] sets its length.
const Turns = 1000

// LifeOptions configure [Live]. The zero value of every field is valid.
type LifeOptions struct {
	// Seed determines the cluster, the workload and the faults.
	Seed uint64
	// Rules is the protocol version, like the key "rules" in cluster.toml. 0 selects the newest.
	Rules int
	// Long is the length of the run in virtual time. With 0, the run is long enough to reach each limit Turns times, or
	// lasts 24 hours if Delivered is set.
	Long time.Duration
	// Delivered uses Prime's default limits and timers instead of small ones.
	Delivered bool
	// Trace, if not nil, receives one line for each injected fault and for its outcome.
	Trace io.Writer
	// Timeout limits the real time that the run may take. Exceeding it is a violation. 0 means no limit.
	Timeout time.Duration
}

// Replay returns the command that repeats this run with a trace.
func (o LifeOptions) Replay() string { return soak.Options(o).Replay() }

// LifeReport is the result of [Live]. All durations are in virtual time.
type LifeReport struct {
	Seed      uint64
	Cluster   string        // description of the cluster and its faults, for people
	Violation *Violation    // the first failed check, or nil
	Lasted    time.Duration // length of the run
	Ordinals  uint64        // ordinals executed
	Updates   int           // updates executed and checked against the latency bound
	Accepted  int           // updates that correct replicas accepted
	Judged    int           // those of Updates that were in flight while the cluster counted as stable
	Slowest   time.Duration // latency of the update that came closest to its bound, without the time without a quorum
	Bound     time.Duration // bound of that update
	Starts    int           // restarts of replicas
	Images    int           // restarts that began from a snapshot of protocol state
	Views     uint64        // view changes
	Allowed   uint64        // view changes that the injected faults justify
	// These count how often a limit was reached, at the replica with the lowest count: checkpoints made, truncations of
	// the write-ahead log, turnovers of the client session table, and turnovers of the history kept for catch-up.
	Checkpoints, Shortened, Sessions, History int
	// LogBytes is the size of the largest write-ahead log.
	LogBytes int64
}

// Live runs a soak simulation until it ends or a check fails. It injects the faults that a cluster meets over years:
// slow and full disks, long periods without a quorum, suspended machines, clock changes, restarts and Byzantine
// replicas. It checks that accepted updates are executed in time, that logs stay small, that leaders are not replaced
// without cause, and that every replica can restart.
func Live(o LifeOptions) LifeReport { return lifeReportOf(soak.Run(soak.Options(o))) }
