package events

import (
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/monitor"
)

// Kind is prime.EventKind.
type Kind string

// The kinds of events, as package prime describes them.
const (
	Epoch      Kind = "epoch"
	Leader     Kind = "leader"
	Quorum     Kind = "quorum"
	QuorumLost Kind = "quorum-lost"
	Behind     Kind = "behind"
	CaughtUp   Kind = "caught-up"
	Faulty     Kind = "faulty"
	Missed     Kind = "missed"
	Ready      Kind = "ready"
	NotReady   Kind = "not-ready"
	Stalled    Kind = "stalled"
	Unhealthy  Kind = "unhealthy"
)

// healthKinds maps each condition to its event.
var healthKinds = map[monitor.Condition]Kind{monitor.OK: Ready, monitor.Busy: NotReady, monitor.Unavailable: NotReady,
	monitor.Stalled: Stalled, monitor.Unhealthy: Unhealthy}

// Event is prime.Event.
type Event struct {
	Kind    Kind
	Epoch   uint32
	View    uint64
	Replica int
}

// Sample is an observation of a replica.
type Sample struct {
	// LinksOnly says that Quorum may count peers that are connected, because the replica cannot see their votes yet.
	LinksOnly bool

	Epoch  uint32
	Self   int
	View   uint64
	Leader int // 0: there is none
	Faulty group.Set
	Quorum bool // the replica is connected to one

	Condition monitor.Condition

	Restoring bool   // it replays its log, or waits for a state
	Fetched   uint64 // ordinals and checkpoints that it has fetched from peers in this epoch
	Known     uint64 // last ordinal that peers are known to have executed
	Executed  uint64 // last ordinal that the core has executed
	Applied   uint64 // last ordinal that the application has
	MaxLag    uint64 // ordinals by which the application may lag
}

// reconnectSamples is for how many samples a replica that has entered an epoch counts as connected to a quorum, while
// it opens that epoch's connections. That is two seconds.
const reconnectSamples = 100

// state is what readers are told. The zero value precedes the first sample.
type state struct {
	Sample
	behind bool
	grace  int // samples that remain for reconnecting
}

// next returns the state after a sample.
func (old state) next(sample Sample) state {
	s := state{Sample: sample, grace: old.grace}
	if old.Epoch != s.Epoch && old.Quorum {
		s.grace = reconnectSamples
	}
	if s.Quorum {
		s.grace = 0
		if s.LinksOnly { // the peers' first votes are yet to come
			s.grace = reconnectSamples
		}
	} else if s.grace > 0 {
		s.Quorum, s.grace = true, s.grace-1
		if s.Condition == monitor.Stalled {
			s.Condition = monitor.Unavailable
		}
	}
	// The counter reveals a catch-up that began and ended between two samples.
	fetched := old.Epoch == s.Epoch && s.Fetched > old.Fetched
	known := max(s.Known, s.Executed, s.Applied)
	s.behind = s.Restoring || fetched || known-s.Applied > s.MaxLag
	if old.behind { // a lower threshold for the way back keeps the state from flapping
		s.behind = s.behind || s.Applied < s.Known || known-s.Applied > s.MaxLag/2
	}
	return s
}

func (s state) event(kind Kind, replica int) Event { return Event{kind, s.Epoch, s.View, replica} }

// since returns the events that lead from an older state to s. From the zero state, they describe all of s.
func (s state) since(old state) (events []Event) {
	first, entered := old.Epoch == 0, old.Epoch != s.Epoch
	if entered {
		events, old.Faulty = append(events, s.event(Epoch, s.Self)), 0
	}
	if entered || s.Leader != old.Leader || s.View != old.View && s.Leader != 0 {
		events = append(events, s.event(Leader, s.Leader))
	}
	if first || s.Quorum != old.Quorum {
		events = append(events, s.either(s.Quorum, Quorum, QuorumLost))
	}
	if first || s.behind != old.behind {
		events = append(events, s.either(s.behind, Behind, CaughtUp))
	}
	for id := range s.Faulty.Minus(old.Faulty).All() {
		events = append(events, s.event(Faulty, int(id)))
	}
	if kind := healthKinds[s.Condition]; kind != healthKinds[old.Condition] {
		events = append(events, s.event(kind, 0))
	}
	return events
}

func (s state) either(condition bool, ifTrue, ifFalse Kind) Event {
	if condition {
		return s.event(ifTrue, 0)
	}
	return s.event(ifFalse, 0)
}
