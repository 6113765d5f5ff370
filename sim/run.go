package sim

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/world"
	"github.com/primebft/prime/threshold"
)

// Options configure [Run]. The zero value of every field is valid.
type Options struct {
	// Seed determines the size of the cluster, the network, the faults, the attackers and the workload. Under the newest
	// rules, the cluster has the default configuration, unless the seed is a multiple of five or Mixed is set.
	Seed uint64
	// App creates the application of a correct replica, whose ID is 1 to n. It is called again when the replica
	// restarts. If App is nil, the simulator uses a built-in application.
	App func(replica int) app.Application
	// Payload creates the content of an update of the fault phase from a random number that the seed determines.
	// Content beyond the cluster's size limit is truncated. If Payload is nil, updates contain random bytes.
	Payload func(random uint64) []byte
	// Rules is the protocol version, like the key "rules" in cluster.toml. 0 selects the newest.
	Rules int
	// RealSignatures signs messages with Ed25519. By default a much faster checksum stands in for signatures.
	RealSignatures bool
	// Threshold creates real key shares for the runs whose view changes use threshold signatures. It takes effect only
	// with RealSignatures. If it is nil, checksums stand in for threshold signatures.
	Threshold Shares
	// Disks makes the correct replicas durable for every seed. In the fault phase some or all of them restart at
	// arbitrary points: processes are killed, machines lose power, writes are torn and disks fill up.
	Disks bool
	// Mixed selects the local settings of each replica separately: durable or ephemeral storage, timers, queue sizes
	// and, unless App is set, the kind of application. It also submits updates that the execution rules treat specially.
	Mixed bool
	// Upgrade changes the software of a durable replica each time it restarts. It is [UpgradePacing],
	// [UpgradeDeciding], [UpgradeRelease2], or empty for no change.
	Upgrade string
	// Attacks replaces the behaviours that the seed selects for the Byzantine replicas; see [Attacks] for the names. If
	// the seed selects no Byzantine replica, the run gets one, provided that the cluster tolerates any.
	Attacks []string
	// Generated makes f replicas generated adversaries, in addition to the behaviours in Attacks. They send well-formed
	// messages of every kind with extreme values, alter and withhold their own messages, and ignore windows and rate
	// limits. The cluster then always has f > 0, so a seed may select a different cluster than without this option.
	Generated bool
	// Trace, if not nil, receives one line for each event.
	Trace io.Writer
	// Timeout limits the real time that the run may take. Exceeding it is a violation. 0 means no limit.
	Timeout time.Duration
}

// Shares creates the key shares for real threshold signatures from random bytes that the seed determines. It returns
// n+1 groups: the first can only verify, and the others sign as replicas 1 to n. Groups in package threshold/bls is
// such a function.
type Shares func(random io.Reader, n, quorum int) ([]threshold.Group, error)

// Run simulates the cluster that the seed selects, until the run ends or a check fails.
func Run(o Options) Report {
	r := reportOf(world.Run(o.internal()))
	r.custom = o.App != nil || o.Payload != nil
	if v := r.Violation; v != nil && o.App != nil && strings.Contains(v.What, "application") {
		v.What += "; " + checkerAdvice
	}
	return r
}

const checkerAdvice = "to find the cause of a defect in the application, call Check in package apptest"

// Violation describes a failed check: an invariant or a guarantee of the protocol did not hold.
type Violation struct {
	Seed uint64        // seed of the run
	At   time.Duration // virtual time since the start of the run
	What string        // description for people; the wording may change
}

// Report is the result of [Run]. All durations are in virtual time.
type Report struct {
	Seed      uint64
	World     string     // description of the cluster and its attackers, for people
	Violation *Violation // the first failed check, or nil
	Default   bool       // the cluster had the newest rules, listed clients that sign, and durable replicas
	Converged bool       // the replicas were required to converge and to meet the latency bound, and did

	// Accepted is the number of updates that correct replicas accepted in the whole run. Judged is the number of those
	// whose latency was checked at one replica or more. Unlike Held, it omits updates whose origin was paused.
	Accepted, Judged int
	// Held is the number of updates that were checked against the latency bound: those that a running correct replica
	// accepted in the stable phase. It is 0 if a Byzantine replica hides its requests from other replicas.
	Held int
	// Slowest is the latency of the update that came closest to its bound, and Bound is that bound. Latency is measured
	// from when the accepting replica had capacity for the update until the last replica executed it.
	Slowest, Bound time.Duration
	// Closest holds the highest ratios of time taken to time allowed: [0] for updates under a correct leader, [1] for
	// updates under a faulty leader that was not replaced, [2] for updates across a view change, and [3] for a view
	// change itself, from the first correct replica that begins it to the last.
	Closest [4]float64

	Changes  int  // view changes that began in the stable phase
	Allowed  int  // limit on Changes: 2f+k
	Nested   bool // a view change began before any replica had installed the previous view
	Peaceful bool // no fault justified a view change, and none occurred
	Starved  bool // replicas were starved of CPU time, and still replaced a crashed leader
	Stalled  int  // pauses of replicas while updates were checked against the bound

	Events   uint64        // inputs that the replicas processed
	Virtual  time.Duration // length of the run
	Ordinals int           // ordinals executed
	Updates  int           // updates executed
	Restarts int           // restarts of replicas after a crash
	Images   int           // snapshots of protocol state taken for write-ahead logs
	Drops    int           // truncations of write-ahead logs
	Reborn   int           // restarts that began from a snapshot of protocol state
	Views    uint64        // highest view that a correct replica entered
	Rebound  int           // ordinals whose content a view change decided, including no-ops
	Refused  uint64        // updates that correct replicas rejected

	Away     time.Duration // length of a replica's outage at the end of the fault phase; 0 if there was none
	Back     time.Duration // time that this replica needed to catch up; 0 if that was not checked
	BackMost time.Duration // limit on Back
	CaughtUp int           // ordinals that correct replicas learned by catch-up

	// Checkpoints is the number of ordinals at which correct replicas made a checkpoint. Transfers is the number of
	// state transfers to replicas that were too far behind for catch-up.
	Checkpoints, Transfers int

	Stable uint64 // ordinal of the newest stable checkpoint
	Repair Repair // traffic that delivered requests to replicas that lacked them
	Forged uint64 // messages of attackers that their receivers rejected
	Hash   uint64 // hash of all events in order; equal options give an equal hash

	custom bool // the run had an application or payloads that no command can supply
}

// Replay returns the command that repeats the run of r.Seed with a trace. Add the flags for any other options. No
// command can repeat a run with [Options.App] or [Options.Payload], so Replay then returns instructions instead.
func (r *Report) Replay() string {
	if r.custom {
		return fmt.Sprintf("call sim.Run again with the same Options, including Seed: %d, and with Trace: os.Stderr; %s",
			r.Seed, checkerAdvice)
	}
	return Replay(r.Seed, false)
}

// Replay returns the command that repeats the run of a seed with a trace, using a built-in application.
func Replay(seed uint64, realSignatures bool) string { return world.Replay(seed, realSignatures) }

// Repair counts the traffic that correct replicas sent to deliver requests to replicas that lacked them. Sizes are
// those on the wire.
type Repair struct {
	Parts        int // erasure-coded fragments sent, counted once for each receiver
	PartBytes    int // size of those fragments
	Whole        int // complete requests sent on demand, counted once for each receiver
	WholeBytes   int // size of those requests
	RequestBytes int // size of the requests that the replicas sent as their origins, for comparison
	Joined       int // requests reconstructed from fragments
	Unneeded     int // fragments of requests that the receiver already had
	Most         int // most bytes of fragments and complete requests that one replica sent in one run
}

// Add adds the counts of another run to r. Most becomes the larger of the two values.
func (r *Repair) Add(o Repair) { (*world.Repair)(r).Add(world.Repair(o)) }

// Attack is a Byzantine behaviour: Name is its name for [Options.Attacks], and Does describes it.
type Attack struct{ Name, Does string }

// Attacks lists the Byzantine behaviours. In addition, "flood:KIND" is a valid name for every kind of message.
func Attacks() (all []Attack) {
	for _, a := range world.Attacks() {
		all = append(all, Attack{Name: a.Name, Does: a.Does})
	}
	return all
}

// The values of [Options.Upgrade].
const (
	// UpgradePacing gives a replica different timers and batch sizes after each restart.
	UpgradePacing = "pacing"
	// UpgradeDeciding makes a replica omit some of its votes until it restarts. The software that replaces it must then
	// send them.
	UpgradeDeciding = "deciding"
	// UpgradeRelease2 starts each replica with the protocol code of release 2, and restarts it with the current code.
	UpgradeRelease2 = "release2"
)
