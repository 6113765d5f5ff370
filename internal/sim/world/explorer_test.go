package world

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/kernel"
)

// The explorer runs real cores and hosts on one fixed schedule, and enumerates every way to deviate from it at most d
// times. It keeps no states: each run starts from scratch, under the simulator's checkers. The package comment
// describes what that covers.

// The fixed schedule, and the deviations from it.
const (
	hop       = time.Millisecond // of every message; commits take no time
	longDelay = 12 * hop         // of a reordered message: a whole ordinal or view change overtakes it
	// noRetransmission is before the first retransmission timer fires, and afterRetransmission after several have.
	retransmitAfter     = 800 * time.Millisecond
	noRetransmission    = clock.Instant(retransmitAfter * 3 / 4)
	afterRetransmission = clock.Instant(8 * retransmitAfter)
)

// deviation is one departure from the fixed schedule.
type deviation struct {
	point  int // number of the choice point since the start state
	option int // index of one of its options
}

// option is what can happen instead of an event.
type option struct {
	what string
	do   func()
}

// schedule is one run of the explorer.
type schedule struct {
	*world
	start *startState
	path  []deviation // still to be applied

	phase   int            // of start.phases; beyond them the start state has been reached
	held    []kernel.Event // messages that the phases keep in transit
	probe   wire.Update
	atStart string // the condition in the start state
	probed  bool
	lossy   bool          // a correct replica has lost input, which only retransmission replaces
	pending clock.Instant // until when a delayed message is in transit

	withholds filter           // messages that the Byzantine replica does not send; may be nil
	shares    []*wire.Envelope // VC-PARTIAL-SIGs that it has received

	points  int      // choice points so far
	options []int    // the number of options at each choice point after the last deviation
	states  int      // events since the last deviation
	taken   []string // the deviations, for people
}

// runSchedule prepares a start state, and runs from there with these deviations. trace may be nil.
func runSchedule(start *startState, path []deviation, trace io.Writer) (s *schedule) {
	s = &schedule{start: start, path: path}
	w, err := newWorld(&Options{Seed: 1, Trace: trace}, start.plan(), nil)
	if err != nil {
		panic(err)
	}
	s.world, s.probe = w, exploredUpdate(0)
	defer func() {
		if p := recover(); p != nil {
			w.fail("%s panics: %v", w.stepping, p)
		}
	}()
	for s.start.phases[0].begin(s); w.violation == nil && !s.done(); {
		s.next()
	}
	if w.violation == nil {
		w.promises.unique()
		w.views.forever()
	}
	return s
}

// started reports whether the start state has been reached.
func (s *schedule) started() bool { return s.phase == len(s.start.phases) }

// done reports whether every correct replica has executed the probe, and no delayed message is left.
func (s *schedule) done() bool {
	ordinal, ok := s.history.done[check.UpdateKey{Client: s.probe.Client, Seq: s.probe.Seq}]
	return ok && s.now > s.pending && s.everyCorrect(func(n *node) bool { return n.at >= ordinal })
}

// next handles one event.
func (s *schedule) next() {
	e, _ := s.queue.Pop()
	s.now = e.At
	switch {
	case s.now > afterRetransmission:
		s.fail("no progress, even with retransmission: %s", s.standing())
	case s.now > noRetransmission && !s.lossy:
		s.fail("no progress without retransmission: %s", s.standing())
	case e.Kind == kernel.Inspect || e.Kind == kernel.Quieten || s.withheld(&e):
	case e.Kind == kernel.Probe:
		s.probed = true
		s.submitProbe()
	case !s.started():
		s.prepare(&e)
	default:
		s.explore(&e)
	}
}

// explore handles an event after the start state, as scheduled or by the next deviation.
func (s *schedule) explore(e *kernel.Event) {
	if len(s.path) == 0 {
		s.states++
	}
	options := s.optionsFor(e)
	if len(options) == 0 {
		s.handle(e)
		return
	}
	point := s.points
	s.points++
	if len(s.path) == 0 {
		s.options = append(s.options, len(options))
	} else if d := s.path[0]; d.point == point {
		o := options[d.option]
		s.path = s.path[1:]
		s.taken = append(s.taken, fmt.Sprintf("at %v, %s: %s", time.Duration(s.now), subject(e), o.what))
		s.print("DEVIATION %s\n", s.taken[len(s.taken)-1])
		o.do()
		return
	}
	s.handle(e)
}

// optionsFor lists the deviations at an event; none if it is not a choice point.
func (s *schedule) optionsFor(e *kernel.Event) []option {
	switch n := s.nodes[e.Node.Index()]; {
	case e.Kind == kernel.Synced && e.Life == len(n.ends):
		return []option{
			{"the replica restarts, and the commit is lost", func() { s.restart(n) }},
			{"the replica restarts when the commit is on the disk", func() { _ = n.Commit(); s.restart(n) }},
		}
	case e.Kind != kernel.Arrive || e.From == e.Node || measures(e.Env.Kind):
		return nil
	case !n.correct():
		return s.resignation(e)
	}
	options := []option{
		{"it is lost", func() { s.lossy = s.lossy || e.From != s.start.byzantine }},
		{"it is delayed", func() { s.delay(*e, longDelay) }},
	}
	if e.From == s.start.byzantine {
		options = append(options, s.forgeries(e)...)
	}
	return options
}

// measures reports whether messages of a kind only measure time. They always arrive as scheduled.
func measures(k wire.Kind) bool {
	return slices.Contains([]wire.Kind{wire.KindPing, wire.KindPong, wire.KindRoundTrip, wire.KindBound,
		wire.KindTurnaround, wire.KindClock}, k)
}

// subject describes the event at a choice point.
func subject(e *kernel.Event) string {
	if e.Kind == kernel.Synced {
		return fmt.Sprintf("a commit of %s", e.Node)
	}
	return fmt.Sprintf("%s from %s to %s", describe(e.Env), e.From, e.Node)
}

// delay lets a message arrive later.
func (s *schedule) delay(e kernel.Event, by time.Duration) {
	e.At = s.now.Add(by)
	s.pending = max(s.pending, e.At)
	s.queue.Push(e)
}

// restart cuts the power of a replica, and starts it again at once. Its client submits the probe again.
func (s *schedule) restart(n *node) {
	s.lossy = true
	s.fallen(n)
	if s.rise(n, &fall{power: true}); s.probed && n.ID == probeOrigin && s.violation == nil {
		s.submitProbe()
	}
}

func (s *schedule) submitProbe() { s.submit(s.nodes[probeOrigin.Index()], []wire.Update{s.probe}) }

// everyCorrect reports whether something holds of all correct replicas.
func (s *schedule) everyCorrect(holds func(*node) bool) bool {
	return !slices.ContainsFunc(s.nodes, func(n *node) bool { return n.correct() && !holds(n) })
}

// standing says where the correct replicas are.
func (s *schedule) standing() (text string) {
	for id := range s.plan.group.Others(s.start.byzantine).All() {
		at := s.nodes[id.Index()].status()
		text += fmt.Sprintf("%s in view %d (installed: %t) at ordinal %d; ", id, at.View, at.Installed, at.Executed)
	}
	return text + fmt.Sprintf("phase %d of %d", s.phase, len(s.start.phases))
}

// bounds limit an exploration.
type bounds struct {
	deviations int // d
	horizon    int // choice points after the start state at which runs may deviate; 0: all
}

// exploration is the result of exploring a start state.
type exploration struct {
	runs, states int // states are counted along the tree of runs, and not merged
	path         []deviation
	violation    string // of the run with path; empty if there is none
}

// exploreFrom visits every run within the bounds, and stops at the first violation in the order of the deviations.
func exploreFrom(start *startState, b bounds) exploration {
	var all exploration
	first := all.visit(start, nil, b)
	parts := make([]exploration, len(first))
	var (
		mu      sync.Mutex
		next    int
		workers sync.WaitGroup
	)
	take := func(stop bool) int {
		mu.Lock()
		defer mu.Unlock()
		if next++; stop {
			next = len(first) + 1
		}
		return next - 1
	}
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := take(false); i < len(first); i = take(parts[i].violation != "") {
				parts[i].descend(start, first[i], b)
			}
		})
	}
	workers.Wait()
	for _, p := range parts {
		if all.violation == "" {
			all = exploration{all.runs + p.runs, all.states + p.states, p.path, p.violation}
		}
	}
	return all
}

// descend visits a run and all that continue it with further deviations.
func (x *exploration) descend(start *startState, path []deviation, b bounds) {
	for _, longer := range x.visit(start, path, b) {
		if x.violation == "" {
			x.descend(start, longer, b)
		}
	}
}

// visit runs one path, and returns those with one more deviation.
func (x *exploration) visit(start *startState, path []deviation, b bounds) (longer [][]deviation) {
	s := runSchedule(start, path, nil)
	x.runs, x.states = x.runs+1, x.states+s.states
	if len(s.path) > 0 {
		s.fail("the run is not deterministic: it ends before choice point %d", s.path[0].point)
	}
	if s.violation != nil {
		x.path, x.violation = path, fmt.Sprintf("%s\ndeviations: %q", s.violation.What, s.taken)
		return nil
	}
	for i, options := range s.options {
		point := s.points - len(s.options) + i
		if len(path) == b.deviations || b.horizon > 0 && point >= b.horizon {
			break
		}
		for o := range options {
			longer = append(longer, append(slices.Clip(path), deviation{point, o}))
		}
	}
	return longer
}

// byzantineSends lets a message of the Byzantine replica arrive after a delay, if its receivers accept its form.
func (s *schedule) byzantineSends(to group.Set, m wire.Message, after time.Duration) {
	n := s.nodes[s.start.byzantine.Index()]
	env := s.byzantineSigns(m)
	if env = s.checked(n, env); env == nil {
		return
	}
	for id := range to.All() {
		s.delay(kernel.Event{Kind: kernel.Arrive, Node: id, From: n.ID, Env: env, Departs: s.now, Arg: forged}, after)
	}
}
