package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport/emulate/wan"
)

// Experiment is a measurement in virtual time, as papers make them: a group of replicas over emulated links, with a processor
// that takes its time for signatures and bytes, and clients that each have one update outstanding. Messages have the bytes that
// they have on a real wire, signatures of a batch and their Merkle paths included. Everything is fixed by the values here, so it
// gives the same figures on every machine.
type Experiment struct {
	Replicas int
	Group    group.Group // what they withstand; the zero group: as many compromised ones as possible
	WAN      wan.Profile
	Node     config.Node   // timing and judgement of replicas; as config.WAN, for example
	Limits   config.Limits // as config.DefaultLimits, for example
	// Clients are spread over the replicas evenly, each beside one. The next update follows as soon as the last is done: with
	// ClientAuth when f+1 replicas have executed it, otherwise when the client's own has.
	Clients    int
	Every      time.Duration // least time between two updates of a client; 0: the next follows at once
	Payload    int           // bytes of an update
	ClientAuth bool          // clients sign updates, and all replicas verify them
	Attack     bool          // the first leader delays its proposals to just within its limit and sends them to one replica only
	Faults     []string      // what f replicas, the first leader among them, do as well: names of attack.Behaviours, for example "reconciliation"
	Overlay    *Overlay      // replicas speak over this network, and WAN says nothing; nil: directly
	Datagrams  bool          // messages go in datagrams as between real replicas, with all that these add; otherwise each by itself
	Cores      int           // processors of a replica; 0: one, as in the paper
	Costs      Costs         // of what a processor does
	WarmUp     time.Duration // is not measured
	Measure    time.Duration // is
	Seed       uint64
}

// Measurement is what an Experiment gave. All of it is of the measured time.
type Measurement struct {
	Clients        int                `json:"clients"`
	ThroughputPerS float64            `json:"throughput_per_s"` // updates that clients had done
	LatencyMS      Latency            `json:"latency_ms"`
	BytesPerUpdate float64            `json:"bytes_per_update"` // that all replicas together put on their links, headers included
	BytesByKind    map[string]float64 `json:"bytes_by_kind"`    // the same, by kind of message
	// What all replicas together did for each update: made signatures, verified those of each other and of clients, and
	// sent messages to each other.
	Signatures          float64   `json:"signatures_per_update"`
	Verifications       float64   `json:"verifications_per_update"`
	ClientVerifications float64   `json:"client_verifications_per_update"`
	Messages            float64   `json:"messages_per_update"`
	OrdinalsPerS        float64   `json:"ordinals_per_s"`
	PerRequest          float64   `json:"updates_per_request"`
	Uplink              []float64 `json:"uplink"`                // share of its rate that each replica used; 0 if it has no limit
	Processor           []float64 `json:"processor"`             // share of its processors that each replica used
	RepairBytes         []float64 `json:"repair_bytes"`          // for each update, that each replica put on its links to repair what others lack
	RepairMean          float64   `json:"repair_mean_bytes"`     // of all replicas
	RepairAnalysis      float64   `json:"repair_analysis_bytes"` // what the paper's analysis gives for that; 0 if nobody hides anything
	DroppedBytes        uint64    `json:"dropped_bytes"`
	Repeated            uint64    `json:"repeated"` // messages of its own that a replica sent again, or for others
	TurnaroundMS        float64   `json:"turnaround_ms"`
	TurnaroundLimit     float64   `json:"turnaround_limit_ms"` // what a leader may take at most; 0 while nobody knows
	BoundMS             float64   `json:"bound_ms"`            // on latency (docs/spec/ordering.md), without queues
	Views               uint64    `json:"views"`               // the highest view that a replica was in at the end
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
		Costs: DefaultCosts(), WarmUp: 5 * time.Second, Measure: 15 * time.Second, Seed: 1,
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
		return group.Group{}, fmt.Errorf("a group of %d for %d replicas", e.Group.N(), e.Replicas)
	}
	return e.Group, nil
}

// Run does the experiment. It is an error if it cannot be done, and if replicas execute different things: then a figure would mean
// nothing.
func (e Experiment) Run() (Measurement, error) {
	sizes, err := e.sizes()
	if err != nil {
		return Measurement{}, err
	}
	switch {
	case e.Clients < 1:
		return Measurement{}, errors.New("an experiment needs at least one client")
	case e.Payload < 0 || e.Payload > e.Limits.UpdateBytes:
		return Measurement{}, fmt.Errorf("updates of %d bytes: from 0 to %d are possible", e.Payload, e.Limits.UpdateBytes)
	case e.WarmUp < 0 || e.Measure <= 0:
		return Measurement{}, errors.New("an experiment needs a time to measure")
	}
	t, err := newTrial(&e, sizes)
	if err != nil {
		return Measurement{}, err
	}
	return t.measure()
}

// local is the local settings of a replica. An experiment measures the timers that it is given, also unsafe ones.
func (e *Experiment) local(id group.ID, c config.Cluster) host.Local {
	l := localSettings(id, e.Node, c)
	l.Timing, l.Wall, l.Seed[1] = host.TimingOf(e.Node, c), calendar, byte(e.Seed)
	return l
}
