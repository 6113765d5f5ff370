package experiment

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/cpu"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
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
	Attack    bool
	selective bool // with Attack, see attack.PatientAndSelective
	// Faults names behaviours from sim.Attacks, such as "reconciliation", for f replicas including the first leader.
	Faults    []string
	Overlay   *Overlay      // if not nil, replicas communicate over this overlay network, and WAN is ignored
	Datagrams bool          // messages travel in datagrams with their real overhead; otherwise each travels alone
	Cores     int           // CPU cores of each replica; 0 means one, as in the paper
	Costs     cpu.Costs     // CPU time of each operation
	WarmUp    time.Duration // time before the measurement begins
	Measure   time.Duration // length of the measurement
	Seed      uint64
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

// Latency is how long updates took, milliseconds.
type Latency struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P998 float64 `json:"p99_8"`
	Max  float64 `json:"max"`
}

// PaperExperiment is the wide-area experiment of the paper (Amir et al., TDSC 2011, section 7): 50 ms between any two of n
// replicas, 10 Mbit/s out of each, updates of 512 bytes.
func PaperExperiment(replicas, clients int) Experiment {
	profile, _ := wan.Preset("us-wide")
	return Experiment{
		Replicas: replicas, WAN: profile, Node: config.WAN(), Limits: config.DefaultLimits(), Clients: clients, Payload: 512,
		Costs: cpu.DefaultCosts(), WarmUp: 5 * time.Second, Measure: 15 * time.Second, Seed: 1,
	}
}

// LANExperiment is the same at one site: 0.1 ms between any two replicas and 1 Gbit/s to each, where processors are the limit. So that they
// are busy whatever a leader delays, it needs some 20,000 to 30,000 clients.
func LANExperiment(replicas, clients int) Experiment {
	e := PaperExperiment(replicas, clients)
	e.WAN, _ = wan.Preset("lan")
	e.Node, e.WarmUp, e.Measure = config.LAN(), time.Second, 3*time.Second
	return e
}

// ScaleExperiment is LANExperiment for groups of any size, whose replicas have four processors. What an ordinal costs
// each replica grows with the square of the group, so leaders of large groups propose less often. The measurement is
// shorter for them, too, and has whole intervals between proposals.
func ScaleExperiment(replicas, clients int) Experiment {
	e := LANExperiment(replicas, clients)
	propose := max(e.Node.Timing.Propose, time.Duration(replicas*replicas)*10*time.Microsecond)
	e.Node.Suspect.Delta += propose - e.Node.Timing.Propose
	e.Node.Timing.Propose = propose
	e.Cores, e.WarmUp = 4, 300*time.Millisecond
	e.Measure = max(200*time.Millisecond, 4*time.Second/time.Duration(max(1, replicas))) / propose * propose
	return e
}

// sizes are what the replicas withstand.
func (e *Experiment) sizes() (group.Group, error) {
	switch {
	case e.Group == group.Group{}:
		return group.ForSize(e.Replicas)
	case e.Group.N() != e.Replicas:
		return group.Group{}, fmt.Errorf("invalid experiment: Group has %d replicas, but Replicas is %d", e.Group.N(),
			e.Replicas)
	}
	return e.Group, nil
}

// Run does the experiment. It is an error if it cannot be done, and if replicas execute different things: then a figure would mean
// nothing.
func (e Experiment) Run() (Measurement, error) {
	switch {
	case e.Clients < 1:
		return Measurement{}, errors.New("an experiment needs at least one client")
	case e.Payload < 0 || e.Payload > e.Limits.UpdateBytes:
		return Measurement{}, fmt.Errorf("invalid update size of %d bytes; use 0 to %d", e.Payload, e.Limits.UpdateBytes)
	case e.WarmUp < 0 || e.Measure <= 0:
		return Measurement{}, errors.New("an experiment needs a measurement time above 0 and a warm-up of at least 0")
	}
	t, err := e.trial()
	if err != nil {
		return Measurement{}, err
	}
	return t.measure()
}

// local is the local settings of a replica. An experiment measures the timers that it is given, also unsafe ones.
func (e *Experiment) local(id group.ID, c config.Cluster) host.Local {
	l := driver.LocalSettings(id, e.Node, c)
	l.Timing, l.Wall, l.Seed[1] = host.TimingOf(e.Node, c), kernel.Calendar, byte(e.Seed)
	return l
}

// limits returns the limits of the experiment's cluster. Rates that Limits leaves at 0 are those of the preset,
// adjusted to the links and timers as an operator would.
func (e *Experiment) limits() config.Limits {
	l := e.Limits
	fitted := config.Cluster{Rules: config.NewestRules, Limits: e.Node.Preset.Limits(e.Replicas)}.Rates()
	if e.Node.Preset == config.PresetWAN {
		l.OriginRate = cmp.Or(l.OriginRate, e.WAN.BroadcastRate(e.Replicas))
	}
	if propose := e.Node.Timing.Propose; propose < clock.Interval(fitted.Proposals) {
		fitted.Proposals = int(2*time.Second/max(propose, time.Microsecond)) + 1
	}
	l.ProposalRate = cmp.Or(l.ProposalRate, fitted.Proposals)
	return l
}
