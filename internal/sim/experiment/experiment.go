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
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Experiment corresponds to the public type sim.Experiment, which documents the fields.
type Experiment struct {
	Replicas   int
	Group      group.Group
	WAN        wan.Profile
	Node       config.Node
	Limits     config.Limits
	Clients    int
	Every      time.Duration
	Payload    int
	ClientAuth bool
	Attack     bool
	selective  bool // with Attack, see attack.PatientAndSelective
	Faults     []string
	Overlay    *Overlay
	Datagrams  bool
	Cores      int
	Costs      Costs
	WarmUp     time.Duration
	Measure    time.Duration
	Seed       uint64
}

// Measurement corresponds to the public type sim.Measurement, which documents the fields.
type Measurement struct {
	Clients             int
	ThroughputPerS      float64
	LatencyMS           Latency
	BytesPerUpdate      float64
	BytesByKind         map[string]float64
	Signatures          float64
	Verifications       float64
	ClientVerifications float64
	Messages            float64
	OrdinalsPerS        float64
	PerRequest          float64
	Uplink              []float64
	Processor           []float64
	RepairBytes         []float64
	RepairMean          float64
	RepairAnalysis      float64
	DroppedBytes        uint64
	Repeated            uint64
	TurnaroundMS        float64
	TurnaroundLimit     float64
	BoundMS             float64
	Views               uint64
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
		return group.Group{}, fmt.Errorf("invalid experiment: Group has %d replicas, but Replicas is %d", e.Group.N(),
			e.Replicas)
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
		return Measurement{}, fmt.Errorf("invalid update size of %d bytes; use 0 to %d", e.Payload, e.Limits.UpdateBytes)
	case e.WarmUp < 0 || e.Measure <= 0:
		return Measurement{}, errors.New("an experiment needs a measurement time above 0 and a warm-up of at least 0")
	}
	t, err := newTrial(&e, sizes)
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
