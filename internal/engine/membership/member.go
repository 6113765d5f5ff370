package membership

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// State is what a replica does in its epoch, in a word.
type State string

// The states.
const (
	Confirming State = "starting"     // it asks the others whether it has forgotten something that it signed
	Joining    State = "joining"      // it gets the state of the epoch from others
	Running    State = "running"      // it takes part
	CutOff     State = "disconnected" // it would, but has lacked links to a quorum for some time
	Leaving    State = "leaving"      // its epoch is over, and it waits until the others can do without it there
	Rekeying   State = "renewing"     // it has forgotten what it signed, and gets a new key
	Resetting  State = "resetting"    // it has forgotten what it signed, and waits until the cluster begins anew
)

// Changes are those that a replica's folder has. What Keep and Begin have returned survives a loss of power.
type Changes interface {
	// Find is the change with this digest, whether it has begun an epoch or not; nil if it is not here.
	Find(change [32]byte) *reconfig.Document
	// After is the changes that have begun later epochs, ascending.
	After(epoch uint32) []*reconfig.Document
	// Keep keeps a change that the cluster has decided.
	Keep(*reconfig.Document) error
	// Begin notes that the epoch of a change has begun. A repeated call can add its completion.
	// If the change rolls back updates that the replica has executed, Begin must save those first.
	Begin(*reconfig.Document) error
	// Bridge supplies unconfirmed changes that lead to the next one that begins. They are never shown to others.
	Bridge(unconfirmed []*reconfig.Document)
	// Skip lets a change begin without those before it. Ordinals after kept may have been rolled back in between.
	Skip(running *config.Cluster, to *reconfig.Document, kept uint64)
}

// Config is what does not change about a replica in one epoch.
type Config struct {
	Cluster config.Cluster  // of the epoch
	Former  *config.Cluster // of the epoch before; nil: the replica was not there, or does not know it
	Self    int
	Key     []byte // the public half of the session key with which the replica signs
	// IsMember reports whether the folder has a session key with which the replica is a member of an epoch: it may have
	// been promised another one. nil: it has Key alone.
	IsMember func(*config.Cluster) bool
	// Operators are who may sign changes, as the replica's folder says: the error is fs.ErrNotExist if it does not.
	Operators func() (reconfig.Operators, error)
	Changes   Changes        // nil: the replica learns no change, and never leaves its epoch
	Roll      *reconfig.Roll // nil: the cluster cannot begin anew
	Whole     bool           // its application needs all records, so that it begins with the first state of the epoch
	Rejoins   bool           // see Setup.Rejoins
	// Resigns is the session key if the replica has lost the epoch of Roll, and must resign from it; otherwise nil.
	Resigns ed25519.PrivateKey
	// Pledge is the stored pledge for the epoch of Roll. StorePledge replaces it durably, and reports then show it.
	Pledge      reconfig.Pledge
	StorePledge func(reconfig.Pledge) error
	// LookAround is how often the replica looks whether it lacks others, or the end of its epoch. 0: every three
	// seconds.
	LookAround time.Duration
}

// lookAround is the default of Config.LookAround.
const lookAround = 3 * time.Second

// Self is what a replica knows of itself now.
type Self struct {
	Connected int          // replicas that it has links to, itself included
	Ending    host.Ending  // how its epoch ends
	Over      bool         // a quorum has the last checkpoint of the epoch, and so has this replica
	Stable    uint64       // ordinal of the newest checkpoint that it knows a quorum to have, stored here or not
	Newest    uint64       // ordinal of the newest checkpoint that a quorum has and this replica, too
	HasLast   bool         // it has the last checkpoint of the epoch, whoever else does
	Memory    *host.Memory // what it remembers, if it may have forgotten something; nil: it has not
	Forgetful bool         // it has forgotten what it signed in this epoch, and signs nothing more
	Stateless bool         // it lacks the state of the epoch

	Progress
	Linked group.Set     // the peers among Connected
	Grace  time.Duration // bound.Terms.LeaveGrace; needed only if Over
}

// looksIntact reports whether the replica is in a BoundedCheck, and so will soon take part.
func (s *Self) looksIntact() bool { return s.Memory != nil && s.Memory.Intact }

// Target is a checkpoint.
type Target struct {
	Ordinal uint64
	Digest  [32]byte
}

// Output is what the owner has to do.
type Output struct {
	Ask   []Request     // questions that have to be asked now
	Wake  clock.Instant // when Step has to be called again if nothing happens before
	State State
	Why   string // what the replica waits for, for people
	// Follow is the change by which the replica leaves its epoch; nil: it stays. Reset says that it has to be started
	// again, because its cluster begins anew or will. After either the owner needs this Member no more.
	// If the changes up to Follow include a reset, the owner must also restart the replica once it has stored Follow.
	Follow *reconfig.Document
	Reset  bool
	// Removed is not empty if the replica is not a member of the next epoch, and says what it still waits for.
	Removed string
	// RemovedBy is the change that removes the replica, once a correct member has entered its epoch. The replica signs
	// that roster now, because a Byzantine member can keep it from ever following the change.
	RemovedBy *reconfig.Document
	// Unwitnessed says that a peer keeps showing a change that the replica cannot confirm. Only an operator
	// can tell whether the replica has missed that change, or the peer is faulty.
	Unwitnessed bool
	// Outdated says that more than f peers show only later changes than the next one. They have dropped that, or joined
	// after it. The replica needs a newer cluster.toml, unless it can still fetch or skip the missing changes.
	Outdated bool
	// Memory is whether a replica that doubted that has forgotten something. By shows it.
	// While a blank replica has no verdict, By is a peer which shows that it has run; 0 if there is none.
	Memory host.Verdict
	By     group.ID
	// Fetch is the checkpoint with which a replica begins that lacks the state of its epoch; zero: nobody has said.
	Fetch Target
	// Announce are the operators of the cluster, if the owner has to make the change that gives the replica a new key:
	// see Announced.
	Announce *reconfig.Operators
}

// Member is a replica in one epoch.
type Member struct {
	*observer
	tracker epochTracker
	out     Output

	lookAt     clock.Instant        // when the next look is due
	incomplete []*reconfig.Document // stored forced changes whose completions are being requested

	deadline clock.Instant // of the bounded check, or of firstStartTime; 0 until that begins
	overAt   clock.Instant // when Self.Grace began; Never until then
	grace    time.Duration // the longest Self.Grace since overAt
	released bool          // operators have asked it to go on without those that are lost
	arrived  map[Peer]bool // who needs this replica no more in its epoch
	rekeying
	pledge reconfig.Pledge
	later  *config.Cluster // the last result of laterEpoch, which is kept because chains can be large
}

// New is a replica that begins an epoch, or is started in it.
func New(now clock.Instant, cfg Config) (*Member, error) {
	g, err := cfg.Cluster.Group()
	if err != nil {
		return nil, err
	}
	o := &observer{cfg: cfg, group: g, digest: cfg.Cluster.Digest()}
	m := &Member{observer: o, tracker: newEpochTracker(o), arrived: map[Peer]bool{}, pledge: cfg.Pledge,
		overAt: clock.Never}
	// The replica signs no roster while it lacks a completion, and each epoch may end before its first look.
	m.incomplete = cfg.incompleteUpTo(cfg.Cluster.Epoch - 1)
	m.resign()
	m.own = []string{string(cfg.Key)}
	if cfg.IsMember == nil {
		m.cfg.IsMember = func(c *config.Cluster) bool {
			return slices.ContainsFunc(c.Replicas, func(r config.Replica) bool { return string(r.PublicKey) == string(cfg.Key) })
		}
	}
	if self, ok := cfg.Cluster.Replica(cfg.Self); ok {
		m.own = append(m.own, string(self.PublicKey))
	}
	m.others = m.without(PeersOf(&cfg.Cluster))
	m.known, m.wait, m.again = map[Question]*asked{}, askSoon, now
	if m.cfg.LookAround == 0 {
		m.cfg.LookAround = lookAround
	}
	m.lookAt = now.Add(m.cfg.LookAround)
	return m, nil
}

// Config is what does not change about the replica in its epoch.
func (m *Member) Config() *Config { return &m.cfg }

// without leaves this replica out, which does not ask itself.
func (m *Member) without(all []Peer) []Peer {
	return slices.DeleteFunc(all, func(p Peer) bool { return slices.Contains(m.own, p.Key) })
}

// Step decides what the replica does now. It has to be called when anything has changed that Self says, after Answered,
// and when Output.Wake is due.
func (m *Member) Step(now clock.Instant, self Self) *Output {
	m.begin(now)
	was := m.out.State
	m.self, m.out = self, Output{State: Running, Wake: clock.Never}
	if m.tracker.isolated() && self.Connected < m.group.Quorum() {
		m.out.State, m.out.Why = CutOff, fmt.Sprintf("it is connected to %d replicas, itself included, and a quorum is %d",
			self.Connected, m.group.Quorum())
	}
	m.maxAge = AnswerTime
	if self.looksIntact() {
		m.maxAge = examineTime // a document must not expire while its chain and witnesses are awaited
	}
	m.decide()
	m.out.Follow = m.tracker.successor
	if m.out.State != was {
		m.hurry()
	}
	m.longest = askLate
	if m.out.State == Leaving || self.looksIntact() {
		m.longest = leaveLate
	}
	m.out.Ask = m.due()
	for i := range m.out.Ask {
		m.complete(&m.out.Ask[i])
	}
	m.out.Wake = min(m.out.Wake, m.wake(), m.lookAt)
	return &m.out
}

// decide applies the rules.
func (m *Member) decide() {
	if m.now >= m.lookAt {
		m.lookAt = m.now.Add(m.cfg.LookAround)
		m.tracker.tick()
		m.scheduleCompletions()
	}
	inEpoch := m.trackEpoch()
	if !inEpoch {
		return
	}
	if m.cfg.Roll != nil {
		m.resets()
		if m.out.Reset {
			return
		}
	}
	switch s := &m.self; {
	case s.Forgetful:
		if m.out.State != Resetting {
			m.rekeys()
		}
	case s.looksIntact():
		m.checkStaleDirectory()
	case s.Memory != nil:
		m.confirmsMemory()
	case s.Stateless:
		m.joins()
	case s.Over:
		m.tracker.leaveBy(m.admit(m.leaves()))
	}
}

// Release says that operators want survivors to go on. If the epoch has ended by a change that the cluster has decided,
// they can do so only in the next one. The replica goes there as soon as it may: see host.Ending.Abandoned.
func (m *Member) Release() { m.released = true }

// Answered brings what became of a question. Step has to follow.
func (m *Member) Answered(now clock.Instant, q Question, a Answer) {
	if q.Topic == AskReset && a.Err == nil {
		_, _ = m.Hear(q.Epoch, a.Notice) // it is of this epoch
	}
	m.answered(now, q, a)
}

// complete adds to a question what goes with it.
func (m *Member) complete(r *Request) {
	switch r.Topic {
	case AskVote:
		r.Renewal = m.renewal
	case AskDecision:
		r.Decision = m.decision
	case AskReset:
		r.Notice = m.cfg.Roll.Notice()
	}
}
