package world

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// startState is a state of four replicas from which the explorer deviates. r1 leads view 1, r2 view 2, and so on.
type startState struct {
	name      string
	byzantine group.ID
	window    int     // of ordinals and of requests
	phases    []phase // that lead to the state
	want      string  // its condition
}

// probeOrigin is the correct replica to which clients submit. Every correct replica must execute the probe, an update
// that is submitted in the start state.
const probeOrigin group.ID = 3

// phase is one step towards a start state.
type phase struct {
	do        func(*schedule)      // when it begins; may be nil
	holds     filter               // messages and commits that it delays until after the start state; may be nil
	withholds filter               // messages that the Byzantine replica does not send from now on; may be nil
	until     func(*schedule) bool // ends it
}

// filter selects messages, or commits.
type filter func(*kernel.Event) bool

// everything selects all messages.
func everything(*kernel.Event) bool { return true }

// kindsTo selects the messages of some kinds to some replicas.
func kindsTo(to group.Set, kinds ...wire.Kind) filter {
	return func(e *kernel.Event) bool {
		return e.Kind == kernel.Arrive && to.Has(e.Node) && slices.Contains(kinds, e.Env.Kind)
	}
}

// everyone is the four replicas.
var everyone = group.SetOf(1, 2, 3, 4)

// plan is the cluster of a start state: durable correct replicas, no random choice, and few periodic messages.
func (st *startState) plan() *plan {
	p := &plan{group: group.MustNew(1, 0), judged: true, check: true, stormEnd: 2 * afterRetransmission}
	p.net = kernel.NetPlan{LatencyMin: hop, LatencyMax: hop, TimelyMax: hop}
	p.limits = core.Limits{UpdateBytes: 300, RequestBytes: 3000, RequestUpdates: 1, InFlight: st.window,
		PendingBytes: 1 << 16, Sessions: 16, SessionWindow: 64, OrdinalWindow: st.window, History: 64, Recon: true}
	p.pacing.Status = retransmitAfter
	timing := core.Timing{Retransmit: retransmitAfter, Fetch: 5 * hop, Recon: 2 * hop, Suspect: core.Suspect{
		KLat: 2500, Delta: 20 * hop, Floor: 20 * hop, Ping: 100 * hop, Check: 10 * hop, Window: 300 * hop}}
	p.replicas = slices.Repeat([]replicaPlan{{timing: timing, crash: clock.Never}}, p.group.N())
	p.disks = make([]diskPlan, p.group.N())
	p.replicas[st.byzantine.Index()].attacks = []string{"explored"} // no scripted attack has this name
	return p
}

// exploredUpdate is the only update of a client.
func exploredUpdate(client int) wire.Update {
	return wire.Update{Client: kernel.ClientID(client), Seq: uint64(kernel.Calendar / 1000), Payload: []byte{byte(client)}}
}

// begin begins a phase.
func (st *phase) begin(s *schedule) {
	if st.withholds != nil {
		s.withholds = st.withholds
	}
	if st.do != nil {
		st.do(s)
	}
}

// prepare handles an event before the start state, and goes on to the next phase when it is time.
func (s *schedule) prepare(e *kernel.Event) {
	holds := s.start.phases[s.phase].holds
	if (e.Kind == kernel.Synced || e.Kind == kernel.Arrive && e.From != e.Node) && holds != nil && holds(e) {
		s.held = append(s.held, *e)
		return
	}
	for s.handle(e); !s.started() && s.start.phases[s.phase].until(s); {
		if s.phase++; !s.started() {
			s.start.phases[s.phase].begin(s)
		}
	}
	if s.started() {
		s.print(startMark)
		s.atStart = s.condition()
		for _, e := range s.held {
			s.delay(e, longDelay)
		}
		s.queue.Push(kernel.Event{At: s.now, Kind: kernel.Probe})
	}
}

// startMark is the line of a trace at which the start state is reached.
const startMark = "START STATE\n"

// condition describes each correct replica: its view (v), with ! if that is installed; the last ordinal that it has
// executed (e); the number of prepare certificates in its last REPORT (p); and the last view whose REPLAY it has
// committed to (c).
func (s *schedule) condition() string {
	var all []string
	for id := range s.plan.group.Others(s.start.byzantine).All() {
		at, by, certificates := s.nodes[id.Index()].status(), s.views.by[id.Index()], 0
		if reports := s.ledger.reports[reportKey{by.reported, id}]; len(reports) > 0 {
			certificates = len(reports[0].Prepared)
		}
		installed := map[bool]string{true: "!"}[at.Installed]
		all = append(all, fmt.Sprintf("%s v%d%s e%d p%d c%d", id, at.View, installed, at.Executed, certificates,
			by.committed))
	}
	return strings.Join(all, ", ")
}

// after ends a phase at an instant.
func after(hops int) func(*schedule) bool {
	return func(s *schedule) bool { return s.now >= clock.Instant(time.Duration(hops)*hop) }
}

// allIn ends a phase when every correct replica has sent its REPORT for a view.
func allIn(view uint64) func(*schedule) bool {
	return func(s *schedule) bool {
		return s.everyCorrect(func(n *node) bool { return s.views.by[n.ID.Index()].reported >= view })
	}
}

// inTransit ends a phase when a message of a kind is on its way to a correct replica.
func inTransit(kind wire.Kind) func(*schedule) bool {
	return func(s *schedule) bool {
		return slices.ContainsFunc(s.queue.Heap, func(e kernel.Event) bool {
			return e.Kind == kernel.Arrive && e.Env.Kind == kind && e.Node != s.start.byzantine
		})
	}
}

// submits submits one update of each of these clients, as far as the window allows.
func submits(clients ...int) func(*schedule) {
	return func(s *schedule) {
		for _, c := range clients[:min(len(clients), s.start.window)] {
			s.submit(s.nodes[probeOrigin.Index()], []wire.Update{exploredUpdate(c)})
		}
	}
}

// restarts restarts replicas uncleanly.
func restarts(ids ...group.ID) func(*schedule) {
	return func(s *schedule) {
		for _, id := range ids {
			s.restart(s.nodes[id.Index()])
		}
	}
}

// from is the phases that every start state begins with, and then these: round trips are measured, and one update is
// executed.
func from(phases ...phase) []phase {
	return append([]phase{{until: after(5)}, {do: submits(1), until: after(20)}}, phases...)
}

// unfinished is a phase in which a window of updates is ordered as far as a filter lets it.
func unfinished(holds filter) phase { return phase{do: submits(2, 3), holds: holds, until: after(30)} }

// upTo is a phase that lasts until a message of a kind is sent.
func upTo(kind wire.Kind) phase { return phase{until: inTransit(kind)} }

// resigns is a phase in which the Byzantine leader ends its view, and the next one begins.
func resigns(next uint64, holds, withholds filter) phase {
	return phase{do: (*schedule).resign, holds: holds, withholds: withholds, until: allIn(next)}
}

// reaching lets only one correct replica, and the Byzantine r2, receive the votes of a kind for the REPLAY of view 2.
func reaching(one group.ID, kind wire.Kind) filter {
	return kindsTo(everyone.Without(one).Without(2), kind, wire.KindWindow)
}

var (
	// In view 1 only r3 gets a prepare certificate; all get one; only r4 executes.
	certifiedAtOne = unfinished(kindsTo(group.SetOf(1, 2, 4), wire.KindPrepare))
	certifiedAtAll = unfinished(kindsTo(everyone, wire.KindCommit))
	executedAtOne  = unfinished(kindsTo(group.SetOf(1, 2, 3), wire.KindCommit))
	// Only the leader gets a prepare certificate, and no correct replica has the proposal on its disk.
	hoarded = unfinished(func(e *kernel.Event) bool {
		return e.Kind == kernel.Synced && e.At >= clock.Instant(22*hop) || kindsTo(group.SetOf(2, 3, 4), wire.KindPrepare)(e)
	})
	// The correct r1 is too slow, and is replaced.
	slowLeader = phase{do: submits(4), holds: func(e *kernel.Event) bool { return e.From == 1 }, until: allIn(2)}
)

// startStates are the states that the explorer begins with.
var startStates = []*startState{
	{name: "byzantine-leader", byzantine: 1, window: 1, want: "r2 v1! e1 p0 c0, r3 v1! e1 p0 c0, r4 v1! e1 p0 c0",
		phases: from()},
	{name: "correct-leader", byzantine: 4, window: 2, want: "r1 v1! e1 p0 c0, r2 v1! e1 p0 c0, r3 v1! e1 p0 c0",
		phases: from(phase{do: submits(2), until: after(0)})},
	{name: "silent-voter", byzantine: 4, window: 2, want: "r1 v1! e1 p0 c0, r2 v1! e1 p0 c0, r3 v1! e1 p0 c0",
		phases: from(phase{withholds: everything, until: after(0)})},
	{name: "hoarded-proposal", byzantine: 1, window: 1, want: "r2 v2 e1 p0 c0, r3 v2 e1 p0 c0, r4 v2 e1 p0 c0",
		phases: from(hoarded,
			phase{do: restarts(2, 3, 4), until: after(0)},
			resigns(2, nil, kindsTo(everyone, wire.KindPrePrepare)), upTo(wire.KindReady))},
	{name: "certified-reports", byzantine: 1, window: 2, want: "r2 v2 e1 p0 c0, r3 v2 e1 p2 c0, r4 v2 e1 p0 c0",
		phases: from(certifiedAtOne, resigns(2, nil, nil))},
	{name: "certified-lists", byzantine: 1, window: 2, want: "r2 v2 e1 p0 c0, r3 v2 e1 p2 c0, r4 v2 e1 p0 c0",
		phases: from(certifiedAtOne, resigns(2, nil, nil),
			upTo(wire.KindStateList))},
	{name: "executed-reports", byzantine: 1, window: 1, want: "r2 v2 e1 p1 c0, r3 v2 e1 p1 c0, r4 v2 e2 p0 c0",
		phases: from(executedAtOne, resigns(2, nil, everything))},
	{name: "executed-lists", byzantine: 1, window: 1, want: "r2 v2 e1 p1 c0, r3 v2 e1 p1 c0, r4 v2 e2 p0 c0",
		phases: from(executedAtOne, resigns(2, nil, nil),
			upTo(wire.KindStateList))},
	{name: "byzantine-replay", byzantine: 2, window: 2, want: "r1 v2 e1 p2 c0, r3 v2 e1 p2 c0, r4 v2 e1 p2 c0",
		phases: from(certifiedAtAll, slowLeader, upTo(wire.KindReplay))},
	{name: "byzantine-first-proposal", byzantine: 2, window: 1, want: "r1 v2 e1 p0 c0, r3 v2 e1 p0 c2, r4 v2 e1 p0 c0",
		phases: from(slowLeader, upTo(wire.KindReplayCommit))},
	{name: "replay-certified-at-one", byzantine: 2, window: 1, want: "r1 v3 e1 p0 c0, r3 v3 e1 p0 c2, r4 v3 e1 p0 c0",
		phases: from(certifiedAtOne, slowLeader,
			phase{holds: reaching(3, wire.KindReplayPrepare), until: inTransit(wire.KindReplayCommit)},
			resigns(3, reaching(3, wire.KindReplayPrepare), nil), upTo(wire.KindStateList))},
	{name: "installed-at-one", byzantine: 2, window: 2, want: "r1 v3 e1 p0 c2, r3 v3 e1 p0 c2, r4 v3 e3 p0 c2",
		phases: from(certifiedAtAll, slowLeader,
			upTo(wire.KindReplayCommit), resigns(3, reaching(4, wire.KindReplayCommit), everything),
			upTo(wire.KindStateList))},
	{name: "skipped-view", byzantine: 2, window: 1, want: "r1 v3 e1 p0 c0, r3 v3 e1 p1 c0, r4 v3 e1 p0 c0",
		phases: from(certifiedAtOne, slowLeader,
			resigns(3, nil, everything), upTo(wire.KindStateList))},
}
