package relay

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/net/antireplay"
	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Limits.
const (
	seenWindow    = 1 << 16         // messages of a node that are told apart from copies
	epochsAhead   = 1 << 20         // how far a node may go on at once: others need not have heard of all its starts
	maxEpoch      = 1<<63 - 1       // keeps sums of epochs from overflowing
	mostLife      = 5 * time.Second // of a message, whatever its source says
	defaultBudget = 1 << 20
	unknownRate   = 100e6 // bits/s of a link of which nothing is said
	quarantine    = time.Minute
	forgeryPause  = time.Second           // before a signer's frames are verified again; see forged
	presenceEvery = 50 * time.Millisecond // between two things that a node says of itself
	presenceLeast = 10 * time.Millisecond // between two that are accepted from one neighbour
	presenceAgain = time.Second           // before a node says again that it is there
	presenceLife  = 4 * time.Second       // after which a node that says nothing is taken to be gone
	downAfter     = time.Second           // that a link does not carry anything: one that loses much comes and goes
	statusEvery   = 10 * time.Millisecond
	statusMost    = 32 // pairs in one frame
	busyTick      = 10 * time.Millisecond
	idleTick      = 100 * time.Millisecond
)

// expressWait is how long a link may take for what the contracts of all sources let through at once, and
// expressShare the part of it that they may use in the long run.
const (
	expressWait  = 10 * time.Millisecond
	expressShare = 2
	expressLeast = 1400
	expressMost  = 16 << 10
)

// Options are what a node is made with.
type Options struct {
	Self     int
	Topology *topology.Topology
	Key      ed25519.PrivateKey
	Epoch    uint64              // how often it has started; more than ever before, as far as that is known
	Life     uint64              // random
	Paths    [wire.Classes]int   // disjoint paths for each class; 0: every way that there is
	Budget   int                 // bytes kept of one source for one link, and of one pair; defaultBudget if zero
	Last     time.Duration       // how long messages are worth sending on; as their class says if zero
	Scheme   Scheme              // of signatures; Ed25519 if nil
	Deliver  func(d *Delivery)   // is given what comes for replicas of this node
	Rouse    func(neighbour int) // is told that there may be something to send
}

// Delivery is a message for replicas that are attached to this node. The bytes may be kept, and not changed.
type Delivery struct {
	From  group.ID
	To    group.Set
	Class wire.Class
	Bytes []byte
}

// Counts are what a node has refused or passed over.
type Counts struct {
	Copies  uint64 // messages that had come before
	Late    uint64 // too old
	Foreign uint64 // of a node, or of a life of one, that is not known
	Forged  uint64 // with a signature that is not right
	Ignored uint64 // by a neighbour that had sent such
}

// Relay is a node. It is not safe for concurrent use.
type Relay struct {
	o          Options
	site       string
	neighbours []int // ids, ascending; links are numbered as they are here
	links      []link
	nodes      [topology.MaxNodes + 1]node
	state      *topology.LinkState
	graph      *topology.Graph // from which ways were taken
	ways       map[way]topology.Mask
	priority   *fairqueue.Priority
	reliable   *fairqueue.Reliable
	firstEpoch uint64 // with which this node started
	number     uint64 // of the last message of this node
	version    uint64 // of what it last said of itself
	resent     uint64 // segments that were signed again for a new epoch
	attached   group.Set
	leaves     [group.MaxReplicas + 1]fairqueue.Links // by which the last message of a replica of this node has left
	saidAt     clock.Instant
	changed    bool // it has something new to say of itself
	counts     Counts
}

// link is one to a neighbour.
type link struct {
	up       bool
	since    clock.Instant // if it is not up
	health   health
	least    time.Duration
	muted    clock.Instant                        // until when nothing that it passes on is believed
	paused   [topology.MaxNodes + 1]clock.Instant // by signer: until when the frames that it passes on are ignored
	owed     [topology.MaxNodes + 1]bool          // what nodes say of themselves
	reports  [topology.MaxNodes + 1]report        // by node
	statusAt clock.Instant
	status   bool     // it is to be told how far this node is
	say      [][]byte // what nodes say of their links, and the neighbour has not heard
}

// node is what is known of one.
type node struct {
	key      ed25519.PublicKey // nil: there is none
	site     string
	replicas group.Set // that it may speak for
	accounts int       // where those of its replicas begin
	presence Presence
	proof    []byte // what it said, with its signature
	heard    clock.Instant
	seen     antireplay.Window
}

// New returns a node whose links are down.
func New(now clock.Instant, o Options) (*Relay, error) {
	self := o.Topology.Node(o.Self)
	if self == nil {
		return nil, fmt.Errorf("relay: there is no node %d in the topology", o.Self)
	}
	if !o.Key.Public().(ed25519.PublicKey).Equal(self.PublicKey) {
		return nil, fmt.Errorf("relay: the key is not that of node %d in the topology", o.Self)
	}
	if o.Scheme == nil {
		o.Scheme = Ed25519{}
	}
	if o.Budget == 0 {
		o.Budget = defaultBudget
	}
	r := &Relay{o: o, firstEpoch: o.Epoch, site: self.Site, neighbours: o.Topology.Neighbours(o.Self)}
	r.state = topology.NewLinkState(o.Topology, o.Self, o.Key)
	r.ways = map[way]topology.Mask{}
	accounts := 0
	for _, n := range o.Topology.Nodes {
		v := &r.nodes[n.ID]
		v.key, v.site, v.accounts, v.seen = n.PublicKey, n.Site, accounts, antireplay.New(seenWindow)
		for _, id := range o.Topology.Site(n.Site).Replicas {
			v.replicas = v.replicas.With(group.ID(id))
		}
		accounts += v.replicas.Len()
	}
	contracts := make([]fairqueue.Contract, len(r.neighbours))
	r.links = make([]link, len(r.neighbours))
	for i, id := range r.neighbours {
		l := o.Topology.Link(o.Self, id)
		r.links[i].least = l.Least
		contracts[i] = contract(l.Rate, accounts)
	}
	r.priority = fairqueue.NewPriority(fairqueue.PriorityOptions{Sources: accounts, Budget: o.Budget, Express: contracts})
	r.reliable = fairqueue.NewReliable(fairqueue.ReliableOptions{Self: o.Self, Nodes: topology.MaxNodes + 1,
		Links: len(r.neighbours), Budget: o.Budget})
	r.present(now, o.Epoch)
	return r, nil
}

// contract is what each of so many sources may send over a link of a rate in bits/s before all else.
func contract(rate int64, sources int) fairqueue.Contract {
	if rate <= 0 {
		rate = unknownRate
	}
	bytes := float64(rate) / 8 / float64(max(1, sources))
	burst := min(expressMost, max(expressLeast+fairqueue.Cost, int(bytes*expressWait.Seconds())))
	return fairqueue.Contract{Rate: int(bytes / expressShare), Burst: burst, Largest: burst - fairqueue.Cost}
}

// account is who pays for a message.
func (r *Relay) account(node int, from group.ID) int {
	v := &r.nodes[node]
	return v.accounts + (v.replicas & (group.SetOf(from) - 1)).Len()
}

// Neighbours are the nodes that this one has links to.
func (r *Relay) Neighbours() []int { return r.neighbours }

// Counts are what was refused or passed over.
func (r *Relay) Counts() Counts { return r.counts }

// Epoch is how often this node has started, as all others know.
func (r *Relay) Epoch() uint64 { return r.o.Epoch }

// Serial is that of the topology that a node has, as far as it is known; 0 if it is not.
func (r *Relay) Serial(node int) uint32 { return r.nodes[node].presence.Serial }

// Troubles is what nodes say of their links that are not as good as they can be.
func (r *Relay) Troubles(now clock.Instant) []topology.Trouble { return r.state.Troubles(now) }

// Source is what became of the messages of a replica at one of its nodes, which share the links with those of others.
type Source struct {
	Replica group.ID
	Node    int
	fairqueue.Counts
}

// Sources are those of which any message came here that is worth something for a while.
func (r *Relay) Sources() (all []Source) {
	for id := range r.nodes {
		for replica := range r.nodes[id].replicas.All() {
			if c := r.priority.Counts(r.account(id, replica)); c != (fairqueue.Counts{}) {
				all = append(all, Source{replica, id, c})
			}
		}
	}
	return all
}

// Muted are neighbours of which nothing is believed that they pass on, since they have passed on what is
// forged.
func (r *Relay) Muted(now clock.Instant) (all []int) {
	for i := range r.links {
		if now < r.links[i].muted {
			all = append(all, r.neighbours[i])
		}
	}
	return all
}

// Present is every replica that is attached to a node which has been heard of lately.
func (r *Relay) Present(now clock.Instant) (all group.Set) {
	for id := range r.nodes {
		all = all.Union(r.attachedTo(now, id))
	}
	return all
}

// attachedTo are the replicas that are attached to a node; none if it has not been heard of for long.
func (r *Relay) attachedTo(now clock.Instant, id int) group.Set {
	if v := &r.nodes[id]; id == r.o.Self || now.Sub(v.heard) < presenceLife {
		return v.presence.Attached
	}
	return 0
}

func (r *Relay) index(neighbour int) int {
	i, ok := slices.BinarySearch(r.neighbours, neighbour)
	if !ok {
		return -1
	}
	return i
}

// rouse lets the links of a set know that there may be something to send.
func (r *Relay) rouse(links fairqueue.Links) {
	for i := range r.links {
		if links.Has(i) && r.links[i].up {
			r.o.Rouse(r.neighbours[i])
		}
	}
}

// all is every link.
func (r *Relay) all() fairqueue.Links { return fairqueue.Link(len(r.links)) - 1 }

// Up says that a link has come up. The neighbour may have started anew.
func (r *Relay) Up(now clock.Instant, neighbour int) {
	i := r.index(neighbour)
	if i < 0 {
		return
	}
	l := &r.links[i]
	l.up, l.status, l.say, l.health = true, true, r.state.Held(), health{since: now}
	r.state.Measure(now, neighbour, 0, 0)
	for id := range r.nodes {
		l.owed[id] = r.nodes[id].proof != nil
	}
	r.reliable.Anew(now, i)
	r.rouse(fairqueue.Link(i))
}

// Down says that a link no longer carries anything. What waits for it does so until it is too late for it.
func (r *Relay) Down(now clock.Instant, neighbour int) {
	if i := r.index(neighbour); i >= 0 {
		r.links[i].up, r.links[i].say, r.links[i].since = false, nil, now
	}
}

// MeasureEvery is how often links are to be measured.
const MeasureEvery = time.Second

// The loss of a link is taken over so many packets, or over so much time: a link that is avoided because it
// lost some has few. They count as lossLeast at least, so that a single one that is lost says nothing.
const (
	lossOver  = 200
	lossLeast = 60
	lossTime  = 5 * time.Second
)

// health is how many packets a link has carried and lost since its loss was computed last.
type health struct {
	since         clock.Instant
	packets, lost uint64
	loss          float64
}

// Measure says how a link that is up is: its round trip, and how many packets have been sent since it was
// measured last, and how many of them were lost.
func (r *Relay) Measure(now clock.Instant, neighbour int, trip time.Duration, packets, lost uint64) {
	i := r.index(neighbour)
	if i < 0 || !r.links[i].up {
		return
	}
	h := &r.links[i].health
	h.packets, h.lost = h.packets+packets, h.lost+lost
	if h.packets >= lossOver || now.Sub(h.since) >= lossTime {
		*h = health{since: now, loss: min(1, float64(h.lost)/float64(max(h.packets, lossLeast)))}
	}
	r.state.Measure(now, neighbour, trip/2, h.loss)
}

// tell gives links what a node says of its own. It replaces a queued status of that node, whose id is the first byte.
func (r *Relay) tell(links fairqueue.Links, text []byte) {
	if text == nil {
		return
	}
	for i := range r.links {
		if l := &r.links[i]; links.Has(i) && l.up {
			if at := slices.IndexFunc(l.say, func(b []byte) bool { return b[0] == text[0] }); at >= 0 {
				l.say[at] = text
			} else {
				l.say = append(l.say, text)
			}
		}
	}
	r.rouse(links)
}

// Tick does what is due, and is when to call it again.
func (r *Relay) Tick(now clock.Instant) clock.Instant {
	switch said := now.Sub(r.saidAt); {
	case r.changed && said >= presenceEvery:
		r.present(now, r.o.Epoch)
	case said >= presenceAgain:
		r.present(now, r.o.Epoch) // others forget who says nothing
	}
	for i := range r.links {
		if l := &r.links[i]; !l.up && now.Sub(l.since) >= downAfter {
			r.state.Down(now, r.neighbours[i])
		}
	}
	r.tell(r.all(), r.state.Say(now))
	for _, text := range r.state.Repeats(now) {
		r.tell(r.all(), text)
	}
	r.reliable.Tick(now)
	for _, a := range r.reliable.Acks(now) {
		proof := r.seal(appendAck(nil, a))
		r.reliable.Acked(now, a, proof, -1)
	}
	next := now.Add(idleTick)
	for i := range r.links {
		l := &r.links[i]
		owes := r.reliable.Owes(i)
		l.status = owes && now >= l.statusAt
		if owes || r.reliable.OwesAck(i) || r.reliable.Waits(i) {
			next = now.Add(busyTick)
			r.rouse(fairqueue.Link(i))
		}
	}
	return next
}
