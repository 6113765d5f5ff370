package sim

import (
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/lab/transport/virtual"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/experiment"
)

// Experiment describes a performance measurement in virtual time. Replicas communicate over emulated links and spend
// simulated CPU time on signatures and bytes. Each client has one update in flight. Messages have their real size,
// including batch signatures and Merkle paths. The result depends only on these fields, not on the machine.
//
// Start from [PaperExperiment], [LANExperiment] or [ScaleExperiment], change fields, and call [Experiment.Run].
type Experiment struct {
	Replicas int           // n
	Group    group.Group   // f and k; the zero value selects the largest f that n allows
	WAN      wan.Profile   // links between the replicas
	Node     config.Node   // timers and leader monitoring of every replica, for example config.WAN()
	Limits   config.Limits // for example config.DefaultLimits()
	// Clients is the number of clients. They are distributed evenly, and each is colocated with its replica. An update
	// is complete when that replica has executed it or, with ClientAuth, when f+1 replicas have.
	Clients    int
	Every      time.Duration // minimum interval between a client's updates; 0 submits the next one at once
	Payload    int           // size of an update in bytes
	ClientAuth bool          // clients sign their updates, and all replicas verify them
	// Attack makes the first leader delay its proposals as long as it can without being replaced, and send them to only
	// one replica.
	Attack bool
	// Faults names behaviours from [Attacks], such as "reconciliation", for f replicas including the first leader.
	Faults    []string
	Overlay   *Overlay      // if not nil, replicas communicate over this overlay network, and WAN is ignored
	Datagrams bool          // messages travel in datagrams with their real overhead; otherwise each travels alone
	Cores     int           // CPU cores of each replica; 0 means one, as in the paper
	Costs     Costs         // CPU time of each operation
	WarmUp    time.Duration // time before the measurement begins
	Measure   time.Duration // length of the measurement
	Seed      uint64
}

// PaperExperiment returns the wide-area experiment of the Prime paper (Amir et al., TDSC 2011, section 7): a delay of
// 50 ms between any two replicas, an uplink of 10 Mbit/s for each, and updates of 512 bytes.
func PaperExperiment(replicas, clients int) Experiment {
	return experimentOf(experiment.PaperExperiment(replicas, clients))
}

// LANExperiment returns the same experiment at one site, with a delay of 0.1 ms and links of 1 Gbit/s, so that CPU time
// limits throughput. It takes 20,000 to 30,000 clients to saturate the CPUs while a leader delays its proposals.
func LANExperiment(replicas, clients int) Experiment {
	return experimentOf(experiment.LANExperiment(replicas, clients))
}

// ScaleExperiment returns a [LANExperiment] for clusters of any size, with four cores for each replica. The cost of an
// ordinal at each replica grows with the square of n, so leaders of large clusters propose less often. Their
// measurement is also shorter, and lasts a whole number of proposal intervals.
func ScaleExperiment(replicas, clients int) Experiment {
	return experimentOf(experiment.ScaleExperiment(replicas, clients))
}

// Run performs the experiment. It returns an error if the experiment is invalid, or if replicas execute different
// updates.
func (e Experiment) Run() (Measurement, error) {
	m, err := e.internal().Run()
	return measurementOf(m), err
}

// Overlay describes an overlay network for an [Experiment]. Replicas are assigned to its sites in turn.
type Overlay struct {
	// Sites is the number of sites, and Nodes the number of overlay nodes at each. Between two sites, the first nodes
	// are linked with each other, the second nodes with each other, and so on.
	Sites, Nodes int
	Least        time.Duration // one-way latency between sites
	Rate         int64         // rate of the links between sites, in bits per second
	Paths        int           // number of paths on which each message is sent

	// Topology, if not nil, is used instead of Sites, Nodes, Least and Rate.
	Topology *topology.Topology

	// Trouble, if not nil, is called when the measurement begins, to inject faults into the network.
	Trouble func(*virtual.Network)
	// Absent lists the IDs of replicas that stop when the measurement begins.
	Absent []int
}

// Costs are the CPU times of a replica's operations on one core.
type Costs struct {
	Sign    time.Duration `json:"sign_ns"`    // creating one signature
	Verify  time.Duration `json:"verify_ns"`  // verifying one signature of a client
	Hash    time.Duration `json:"hash_ns"`    // hashing 1 KiB, and encoding, decrypting or decoding it
	Code    time.Duration `json:"code_ns"`    // erasure-coding or reconstructing 1 KiB of a request
	Step    time.Duration `json:"step_ns"`    // one step of the protocol core
	Frame   time.Duration `json:"frame_ns"`   // writing or reading one message
	Execute time.Duration `json:"execute_ns"` // recording one update and delivering it to the application
	// VerifyReplica is the time to verify one signature of a replica. It is less than Verify, because replicas keep
	// precomputed tables for each other's keys. 0 means the same as Verify.
	VerifyReplica time.Duration `json:"verify_replica_ns"`
}

// DefaultCosts returns rounded costs that [Calibrate] measured.
func DefaultCosts() Costs { return Costs(experiment.DefaultCosts()) }

// Calibrate measures the costs on this machine. It measures Frame as a write to a loopback connection and the read at
// the other end.
func Calibrate() (Costs, error) {
	c, err := experiment.Calibrate()
	return Costs(c), err
}

// Measurement is the result of an [Experiment]. It excludes the warm-up. Slices have one element for each replica.
type Measurement struct {
	Clients        int                `json:"clients"`          // number of clients
	ThroughputPerS float64            `json:"throughput_per_s"` // updates completed per second
	LatencyMS      Latency            `json:"latency_ms"`       // as clients observe it
	BytesPerUpdate float64            `json:"bytes_per_update"` // bytes that all replicas sent, including headers
	BytesByKind    map[string]float64 `json:"bytes_by_kind"`    // BytesPerUpdate by kind of message

	// The work of all replicas together, per update.
	Signatures          float64 `json:"signatures_per_update"`           // signatures created
	Verifications       float64 `json:"verifications_per_update"`        // signatures of replicas verified
	ClientVerifications float64 `json:"client_verifications_per_update"` // signatures of clients verified
	Messages            float64 `json:"messages_per_update"`             // messages between replicas

	OrdinalsPerS float64   `json:"ordinals_per_s"`      // ordinals executed per second
	PerRequest   float64   `json:"updates_per_request"` // mean number of updates in a preorder request
	Uplink       []float64 `json:"uplink"`              // utilization of the uplink; 0 if its rate is unlimited
	Processor    []float64 `json:"processor"`           // CPU utilization

	RepairBytes    []float64 `json:"repair_bytes"`          // bytes per update sent to replicas that lacked a request
	RepairMean     float64   `json:"repair_mean_bytes"`     // mean of RepairBytes
	RepairAnalysis float64   `json:"repair_analysis_bytes"` // the paper's prediction; 0 if no replica hides requests

	DroppedBytes    uint64  `json:"dropped_bytes"`       // bytes that the links dropped
	Repeated        uint64  `json:"repeated"`            // messages that replicas retransmitted or forwarded
	TurnaroundMS    float64 `json:"turnaround_ms"`       // the leader's turnaround time
	TurnaroundLimit float64 `json:"turnaround_limit_ms"` // limit on TurnaroundMS; 0 while it is unknown
	BoundMS         float64 `json:"bound_ms"`            // the protocol's latency bound, without queueing
	Views           uint64  `json:"views"`               // highest view of any replica at the end
}

// Latency summarizes the latencies of updates, in milliseconds.
type Latency struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P998 float64 `json:"p99_8"` // the 99.8th percentile
	Max  float64 `json:"max"`
}
