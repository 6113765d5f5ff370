package suspect

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Config is what monitoring has to know.
type Config struct {
	Self     group.ID
	Group    group.Group
	KLat     int           // variability of TIMELY latency that is acceptable, in thousandths: 2500 is 2.5
	Delta    time.Duration // longest pause that a correct leader makes between proposals
	Floor    time.Duration // least acceptable turnaround
	Ping     time.Duration // between RTT-PINGs, and before values that did not change are repeated
	Check    time.Duration // how often a waiting challenge is looked at
	Window   time.Duration // how long a turnaround counts at least; it counts twice as long at most
	MaxStall time.Duration // own standstill that may be taken out of the measurements in a Window
	Pace     time.Duration // longest pause that a correct leader usually makes between proposals
	Overdue  time.Duration // how long a leader may owe something for longer than usual in a Window; 0: for ever
	Rests    bool          // a replica that has nothing to order asks seldom, and reports only what matters; see idle.go
	Warns    bool          // reports carry a warning; see warning.go

	Retransmit time.Duration // between repetitions of votes
}

// unknown is a duration that nobody has measured yet.
const unknown = time.Duration(1<<63 - 1)

// State is the state of monitoring at one replica. All of it is of one view.
type State struct {
	cfg    Config
	view   uint64
	normal bool // ordering is on; false during a view change

	challenges []challenge // the oldest first, each asks for more than the one before
	proof      clock.Instant
	replayed   clock.Instant // when the REPLAY came of a view that is not installed; Never: none has
	fruitless  int           // views in a row that were given up because their REPLAY installed nothing
	pings      [16]ping
	pinged     uint64        // number of the last ping
	answered   uint64        // number of the last ping that counts as answered by the leader
	unanswered clock.Instant // when the oldest ping was sent that the leader has not answered; Never if it has answered all
	accepted   uint64        // last ordinal whose proposal was accepted

	longest  time.Duration // turnaround in the current window
	previous time.Duration // and in the one before, with its excess
	windowAt clock.Instant // when the current window ends
	stalled  time.Duration // taken out in the current window
	total    time.Duration // taken out in all

	short  shortage
	idleAt clock.Instant // from when on the replica is idle, unless something happens until then
	idle   bool
	wanted bool // a replica that is not idle may lack this one's TAT-UB: it may have started again

	ordering ordering
	stuck    stuck
	usual    time.Duration // what a leader may usually take
	overdue  time.Duration // how long it has owed something for longer, in the current window
	excess   time.Duration // what of that is beyond Overdue
	owed     clock.Instant // until when it is counted
	warning  warning

	reported []time.Duration // newest TAT-MEASURE of each replica
	numbers  []uint64        // their numbers
	trips    []time.Duration // lowest round trip that each replica measured to this one
	bounds   []time.Duration // lowest TAT-UB of each replica

	answers []answers // to each replica's pings

	number    uint64        // of the last turnaround reported; it rises through all views
	sent      time.Duration // that turnaround
	sentAt    clock.Instant
	sentBound time.Duration
	boundAt   clock.Instant
	pingAt    clock.Instant
	checkAt   clock.Instant
}

// challenge is something that the leader has been shown and has to propose.
type challenge struct {
	want  wire.Vector
	rows  wire.Rows
	since clock.Instant
}

// answers is how many pings of a replica were answered until an instant.
type answers struct {
	until clock.Instant
	count int
}

type ping struct {
	seq uint64
	at  clock.Instant
	by  group.Set // replicas that have answered
}

// New returns the state of a replica that is about to Start the first view.
func New(cfg Config) *State { return &State{cfg: cfg, replayed: clock.Never} }

// Start begins to measure the leader of a view, from nothing.
func (s *State) Start(now clock.Instant, view uint64, normal bool) {
	n, fruitless := s.cfg.Group.N(), s.fruitless
	if !s.normal && s.replayed != clock.Never && now.Sub(s.replayed) > s.patience() {
		fruitless = min(fruitless+1, mostFruitless)
	}
	*s = State{
		cfg: s.cfg, view: view, normal: normal, proof: clock.Never, replayed: clock.Never,
		unanswered: clock.Never, total: s.total, stalled: s.stalled,
		windowAt: now.Add(s.cfg.Window), reported: make([]time.Duration, n), numbers: make([]uint64, n), number: s.number,
		answers: s.answers, trips: slices.Repeat([]time.Duration{unknown}, n), fruitless: fruitless,
		bounds: slices.Repeat([]time.Duration{unknown}, n), sentBound: unknown, pingAt: now, checkAt: now.Add(s.cfg.Check),
		pinged: s.pinged, answered: s.pinged, usual: unknown, owed: now, idleAt: now.Add(idleAfter),
	}
	s.trips[s.cfg.Self.Index()] = 0
	if s.answers == nil {
		s.answers = make([]answers, n)
	}
}

// Resume goes on with other settings, because this replica was away. What the leader was asked for before it owes from
// now on: nobody will ask again. Pings are begun anew.
func (s *State) Resume(now clock.Instant, cfg Config) {
	s.cfg = cfg
	for k := range s.challenges {
		s.challenges[k].since = now
	}
	if s.proof != clock.Never {
		s.proof = now
	}
	if s.replayed != clock.Never {
		s.replayed = now
	}
	s.pinged = max(s.pinged, uint64(now)) // more than it can have sent before, of which it remembers none
	s.ordering.ordinal, s.owed, s.short = 0, now, shortage{}
	s.stuck = stuck{}
	s.Busy(now)
	s.answered, s.unanswered, s.pings = s.pinged, clock.Never, [len(s.pings)]ping{}
	s.pingAt, s.checkAt = now, now.Add(s.cfg.Check)
}

// Normal says that ordering is on. Pings of before do not count: the leader may not have been in the view yet.
func (s *State) Normal() {
	s.normal, s.proof, s.answered = true, clock.Never, s.pinged
	s.replayed, s.fruitless = clock.Never, 0
}

func (s *State) leader() group.ID { return s.cfg.Group.Leader(s.view) }

// MaxChallenges is how many challenges are kept. A replica that keeps up has few, since the leader answers them or is
// replaced; one that lags behind its peers, and so accepts no proposals, would gather one with each of their summaries.
const MaxChallenges = 1024

// Challenge says that the leader has been sent a matrix that makes want eligible. If there are too many it takes the
// place of the one before, which it includes: what is waited for longest stays.
func (s *State) Challenge(now clock.Instant, want wire.Vector, rows wire.Rows) {
	if last := len(s.challenges) - 1; last+1 == MaxChallenges {
		s.challenges[last] = challenge{want, rows, now}
		return
	}
	s.challenges = append(s.challenges, challenge{want, rows, now})
}

// Proposed says what the accepted proposals make eligible: challenges that this covers have ended.
func (s *State) Proposed(now clock.Instant, accepted wire.Vector) {
	s.owe(now)
	done := 0
	for done < len(s.challenges) && accepted.Covers(s.challenges[done].want) {
		s.measure(now.Sub(s.challenges[done].since))
		done++
	}
	if done > 0 {
		s.challenges = slices.Delete(s.challenges, 0, done)
	}
}

// Passed says that this replica went on after what it had not executed: when the leader proposed that, if it owed it,
// is not known.
func (s *State) Passed(executed wire.Vector) {
	s.challenges = slices.DeleteFunc(s.challenges, func(c challenge) bool { return executed.Covers(c.want) })
}

// Discount takes the rows of a replica that was proven faulty out of what the leader is asked for: it may have shown
// the leader others. eligible computes what rows make eligible.
func (s *State) Discount(id group.ID, eligible func(wire.Rows) wire.Vector) {
	for k := range s.challenges {
		c := &s.challenges[k]
		c.rows = slices.Clone(c.rows)
		c.rows[id.Index()] = nil
		c.want = eligible(c.rows)
	}
}

// Proof says that the leader has been sent a VC-PROOF.
func (s *State) Proof(now clock.Instant) {
	if s.proof == clock.Never && !s.normal {
		s.proof = now
	}
}

// Replayed says that the leader's REPLAY is here. From then on the view has to be installed within a while.
func (s *State) Replayed(now clock.Instant) {
	if s.normal {
		return
	}
	if s.proof != clock.Never {
		s.measure(now.Sub(s.proof))
		s.proof = clock.Never
	}
	s.replayed = min(s.replayed, now)
}

// mostFruitless is how often patience doubles at most.
const mostFruitless = 6

// patience is for how long a REPLAY may install nothing. What it repeats others can compute, and agree on without the
// leader, unless key shares were stolen and made a proof of something else. How long that takes, and how long catching
// up takes before it, depends on the network. So this is long, and doubles with each view that is given up for it.
func (s *State) patience() time.Duration { return s.cfg.Window << s.fruitless }

func (s *State) measure(d time.Duration) {
	if !s.ignores(d) {
		s.longest = max(s.longest, d)
	}
}

// Stalled says that this replica itself stood still for d just now. It returns how much of that is taken out.
func (s *State) Stalled(d time.Duration) time.Duration {
	d = min(d, s.cfg.MaxStall-s.stalled)
	if d <= 0 {
		return 0
	}
	s.stalled += d
	s.total += d
	for k := range s.challenges {
		s.challenges[k].since = s.challenges[k].since.Add(d)
	}
	for k := range s.pings {
		s.pings[k].at = s.pings[k].at.Add(d)
	}
	s.proof, s.replayed, s.unanswered = s.proof.Add(d), s.replayed.Add(d), s.unanswered.Add(d)
	s.ordering.since, s.owed = s.ordering.since.Add(d), s.owed.Add(d)
	for k := range s.short.since {
		s.short.since[k] = s.short.since[k].Add(d)
	}
	s.stuck.since = s.stuck.since.Add(d)
	return d
}

// TakenOut is how much standstill was taken out of the measurements so far.
func (s *State) TakenOut() time.Duration { return s.total }

// Turnaround is the leader's turnaround and the acceptable one, and the limit that follows; very large if not yet
// known.
func (s *State) Turnaround() (leader, acceptable, limit time.Duration) {
	leader, acceptable = s.rank(s.reported, false), max(s.cfg.Floor, s.rank(s.bounds, true))
	if acceptable == unknown {
		return leader, acceptable, unknown
	}
	limit = scale(acceptable, s.cfg.KLat)
	if s.normal {
		limit += s.cfg.Delta
	}
	return leader, acceptable, limit
}

// Suspicious reports whether the leader is slower than a correct one could be.
func (s *State) Suspicious() bool {
	leader, _, limit := s.Turnaround()
	return leader > limit
}

// scale multiplies by thousandths, without overflow: no value of a peer is believed to be small.
func scale(d time.Duration, thousandths int) time.Duration {
	if d > unknown/time.Duration(max(1, thousandths))-1 {
		return unknown / 2
	}
	return d * time.Duration(thousandths) / 1000
}

// rank is the W-th highest or W-th lowest of the values, W = f+k+1.
func (s *State) rank(values []time.Duration, highest bool) time.Duration {
	var sorted [group.MaxReplicas]time.Duration
	copied := sorted[:copy(sorted[:], values)]
	slices.Sort(copied)
	if highest {
		return copied[len(copied)-s.cfg.Group.Rank()]
	}
	return copied[s.cfg.Group.Rank()-1]
}

// Deadline is when Advance has something to do although nothing arrived.
func (s *State) Deadline() clock.Instant {
	if s.idle && s.unanswered == clock.Never {
		return s.pingAt
	}
	return min(s.pingAt, s.checkAt)
}

// Advance sends what is due.
func (s *State) Advance(now clock.Instant, out *effect.Output) {
	s.turn(now)
	s.rest(now)
	if now >= s.checkAt {
		s.checkAt = now.Add(s.cfg.Check)
		s.measureWaiting(now)
		s.learnUsual()
	}
	if now >= s.pingAt {
		s.sendPing(now, out)
	}
	tat := s.turnaround()
	quiet := s.ignores(s.sent) && tat <= s.sent
	if !quiet && (s.worthReporting(tat) || s.warns() != s.warning.sent || now >= s.sentAt.Add(s.cfg.Ping)) {
		s.number++
		s.sent, s.sentAt, s.warning.sent = tat, now, s.warns()
		s.broadcast(out, wire.Bounded, &wire.Turnaround{View: s.view, Number: s.number, Nanos: s.withWarning(tat)})
	}
	if quiet && !s.wanted {
		return
	}
	if s.sentBound != unknown && now < s.boundAt.Add(s.cfg.Ping) {
		return
	}
	if alpha := s.rank(s.trips, true); alpha != unknown {
		s.sentBound, s.boundAt, s.wanted = alpha, now, false
		s.broadcast(out, wire.Bounded, &wire.Bound{View: s.view, Nanos: uint64(alpha)})
	}
}

// turn begins the next window if it is time to.
func (s *State) turn(now clock.Instant) {
	if now >= s.windowAt {
		s.previous, s.longest, s.stalled, s.windowAt = s.longest+s.excess, 0, 0, now.Add(s.cfg.Window)
		s.warning.previous, s.overdue, s.excess = s.overdue, 0, 0
	}
}

// worthReporting reports whether a turnaround is so much longer than the last one reported that others have to know at
// once: by a sixteenth, or by anything if it is more than the leader may take.
func (s *State) worthReporting(tat time.Duration) bool {
	if tat <= s.sent || tat > s.sent+s.sent/16 {
		return tat > s.sent
	}
	_, _, limit := s.Turnaround()
	return tat > limit
}

// measureWaiting counts what the leader has not done yet, so that a silent one is noticed.
func (s *State) measureWaiting(now clock.Instant) {
	if s.short.ordinal != 0 {
		s.measure(s.shortFor(now))
	}
	if s.leader() == s.cfg.Self {
		return
	}
	if len(s.challenges) > 0 {
		s.measure(now.Sub(s.challenges[0].since))
	}
	if s.proof != clock.Never {
		s.measure(now.Sub(s.proof))
	}
	if s.replayed != clock.Never {
		s.measure(now.Sub(s.replayed) - s.patience())
	}
	if s.unanswered != clock.Never {
		s.measure(now.Sub(s.unanswered))
	}
	s.owe(now)
	s.excess = max(0, s.overdue-s.cfg.Overdue)
}

func (s *State) broadcast(out *effect.Output, class wire.Class, m wire.Message) {
	out.Sends = append(out.Sends, effect.Send{To: s.cfg.Group.All(), Class: class, Msg: m})
}
