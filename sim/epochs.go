package sim

import (
	"io"
	"time"

	"github.com/primebft/prime/internal/sim/epochs"
)

// EpochsOptions configure [Epochs]. The zero value of every field is valid.
type EpochsOptions struct {
	// Seed determines the cluster, the reconfigurations and the faults.
	Seed uint64
	// Trace, if not nil, receives one line for each event that concerns an epoch.
	Trace io.Writer
	// Timeout limits the real time that the run may take. Exceeding it is a violation. 0 means no limit.
	Timeout time.Duration
	// Amnesia lets replicas that have lost their durable state continue as if they were new. That is unsafe: the option
	// exists to show that the checks detect it.
	Amnesia bool
	// Resets makes all replicas ephemeral. The cluster is reset when too many of them have stopped.
	Resets bool
	// Long rejuvenates every replica in turn, many times, after the fault phase.
	Long bool
	// Mixed gives each machine its own local settings, and makes some replicas ephemeral.
	Mixed bool
}

// Replay returns the command that repeats this run with a trace.
func (o EpochsOptions) Replay() string { return epochs.Options(o).Replay() }

// EpochsReport is the result of [Epochs]. All durations are in virtual time.
type EpochsReport struct {
	Seed      uint64
	Cluster   string        // description of the initial cluster and its Byzantine replicas, for people
	Violation *Violation    // the first failed check, or nil
	Lasted    time.Duration // length of the run
	Epochs    int           // epochs that ended
	Ordinals  uint64        // ordinals executed
	Updates   int           // client updates executed
	Starts    int           // restarts of replicas
	Followed  int           // reconfigurations that a replica missed and then learned from its peers
	States    int           // state transfers between replicas
	Joined    int           // replicas added to the cluster
	Removed   int           // replicas removed from the cluster
	Lost      int           // disks lost with all their data
	Restored  int           // disks restored from an older copy
	Disasters int           // losses of more machines than the cluster tolerates
	Mislaid   int           // starts without the disk that holds the write-ahead log
	Ephemeral int           // reconfigurations that ephemeral replicas followed
	Renewed   int           // rotations of a replica's session key
	Cleaned   int           // rotations for a replica that was compromised
	Leaders   int           // rotations for a replica that was the leader
	Together  int           // rotations while another replica also needed a new key
	Strained  int           // rotations while f replicas were Byzantine and k, including the rotating one, were down
	Accepted  int           // distinct updates submitted to correct replicas, including those of Held
	Held      int           // updates checked against the latency bound, after the fault phase and after rejuvenations
	Took      time.Duration // latency of the update that came closest to its bound
	Bound     time.Duration // bound of that update
	Refused   int           // messages that reached a replica in another epoch than their own
	Reads     int           // reads at followers, all of which were checked
	Jumps     int           // checkpoints that followers installed
	Anew      int           // times that a follower started over because the cluster had discarded history
	// Slowest is the time until every member was in the last epoch, from the end of the fault phase or from a later
	// reconfiguration.
	Slowest time.Duration
}

// Epochs simulates a cluster whose operators change its settings, protocol version and membership several times, while
// replicas crash, lose their disks and attack. It returns when all reconfigurations are complete or a check fails.
func Epochs(o EpochsOptions) EpochsReport { return epochsReportOf(epochs.Run(epochs.Options(o))) }
