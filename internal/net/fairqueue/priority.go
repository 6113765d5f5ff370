package fairqueue

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// Links is a set of the outgoing links of a node, which are numbered from 0 to 63.
type Links uint64

// Link is the set of one link.
func Link(i int) Links { return 1 << i }

// Has reports whether a link is in the set.
func (l Links) Has(i int) bool { return l>>i&1 == 1 }

// Priorities is how many there are: 0 is the least urgent, Priorities-1 the most.
const Priorities = 10

// ID is what a source calls one of its messages.
type ID struct{ Epoch, Number uint64 }

// Message is one that a node passes on as long as it is worth something. Nothing of it may be changed once an
// engine has it.
type Message struct {
	Source   int // whose message it is, and who pays for it
	ID       ID
	Priority int
	Until    clock.Instant // when it is no longer of use
	Bytes    []byte
}

// Contract is how much a source may send over one link before all else: at the highest priority, in small
// messages.
type Contract struct {
	Rate    int // bytes per second
	Burst   int // bytes at once
	Largest int // bytes of one message
}

// ByteRate returns the rate of a budget for this contract. It is never the rate without a limit.
func (c Contract) ByteRate() clock.ByteRate {
	const longest = 1 << 60 // keeps sums of instants from overflowing
	rate := max(1, c.Rate)
	return clock.ByteRate{PerSecond: rate, Burst: time.Duration(min(float64(c.Burst)*1e9/float64(rate), longest))}
}

// Admit charges bytes to a source's budget if it has that many left.
func (c Contract) Admit(b *clock.Budget, now clock.Instant, bytes int) bool {
	rate := c.ByteRate()
	if bytes > c.Burst || now < b.Next(rate).Add(rate.Time(bytes)) {
		return false
	}
	b.Spend(now, rate, bytes)
	return true
}

// PriorityOptions are what the engine is made with.
type PriorityOptions struct {
	Sources int        // messages have sources 0 to Sources-1
	Budget  int        // bytes that may wait of one source for one link; each message costs Cost more
	Express []Contract // by link
}

// Priority holds the messages that wait for the links of a node. It is not safe for concurrent use.
type Priority struct {
	o       PriorityOptions
	outlets []outlet
	waiting []map[ID]*item // by source
	counts  []Counts       // by source
}

// Counts are copies of messages of one source: each counts once for every link.
type Counts struct {
	Sent    uint64
	Spared  uint64 // the neighbour had it already
	Expired uint64
	Dropped uint64 // there was no room
}

// item is a message and where it waits.
type item struct {
	Message
	slots []slot // one for each link; those that it has left have no chain
	left  int    // how many it waits for
}

// slot is a place in a chain.
type slot struct {
	item       *item
	in         *chain
	prev, next *slot
	link       int
}

// chain is slots in order of arrival.
type chain struct{ head, tail *slot }

// outlet is what waits for one link.
type outlet struct {
	sources []backlog
	turns   Turns // of sources, for what does not go by express
	express chain // of all sources: what their contracts let through never gets long
	waits   int   // messages that do not go by express
}

// backlog is what waits of one source for one link.
type backlog struct {
	levels   [Priorities]chain
	bytes    int // express included
	waits    int // messages in levels
	contract clock.Budget
}

// NewPriority returns an engine without messages.
func NewPriority(o PriorityOptions) *Priority {
	p := &Priority{o: o, outlets: make([]outlet, len(o.Express)), waiting: make([]map[ID]*item, o.Sources),
		counts: make([]Counts, o.Sources)}
	for i := range p.waiting {
		p.waiting[i] = map[ID]*item{}
	}
	for i := range o.Express {
		p.outlets[i] = outlet{sources: make([]backlog, o.Sources), turns: NewTurns(o.Sources)}
	}
	return p
}

// Put queues a message for links. It must not wait already.
func (p *Priority) Put(now clock.Instant, m Message, to Links) {
	it := &item{Message: m, slots: make([]slot, 0, len(p.outlets))}
	for i := range p.outlets {
		if to.Has(i) && p.room(i, &m) {
			it.slots = append(it.slots, slot{item: it, link: i})
		}
	}
	if len(it.slots) == 0 {
		return
	}
	it.left = len(it.slots)
	p.waiting[m.Source][m.ID] = it
	for i := range it.slots {
		p.queue(now, &it.slots[i])
	}
}

// room makes room for a message at a link, and reports whether there is any: what is more urgent stays.
func (p *Priority) room(link int, m *Message) bool {
	b := &p.outlets[link].sources[m.Source]
	cost := len(m.Bytes) + Cost
	for b.bytes+cost > p.o.Budget {
		least := b.least(m.Priority)
		if least == nil || cost > p.o.Budget {
			p.counts[m.Source].Dropped++
			return false
		}
		p.counts[m.Source].Dropped++
		p.remove(least)
	}
	return true
}

// least is the oldest of the least urgent messages, unless it is more urgent than a priority.
func (b *backlog) least(priority int) *slot {
	for i := range priority + 1 {
		if s := b.levels[i].head; s != nil {
			return s
		}
	}
	return nil
}

// queue puts a message into the chain that it waits in.
func (p *Priority) queue(now clock.Instant, s *slot) {
	o := &p.outlets[s.link]
	m, contract := &s.item.Message, &p.o.Express[s.link]
	b := &o.sources[m.Source]
	cost := len(m.Bytes) + Cost
	b.bytes += cost
	if m.Priority == Priorities-1 && len(m.Bytes) <= contract.Largest && contract.Admit(&b.contract, now, cost) {
		o.express.push(s)
		return
	}
	b.levels[m.Priority].push(s)
	b.waits++
	o.waits++
	o.turns.Join(m.Source)
}

// Known says that the neighbour at the end of a link has a message already.
func (p *Priority) Known(source int, id ID, link int) {
	it := p.waiting[source][id]
	if it == nil {
		return
	}
	for i := range it.slots {
		if s := &it.slots[i]; s.link == link && s.in != nil {
			p.counts[source].Spared++
			p.remove(s)
		}
	}
}

// Waits reports whether there may be a message for a link: by express, or of the others.
func (p *Priority) Waits(link int, express bool) bool {
	o := &p.outlets[link]
	return express && o.express.head != nil || !express && o.waits > 0
}

// Next takes the message that a link should send now, by express or of the others; false if there is none.
func (p *Priority) Next(now clock.Instant, link int, express bool) (Message, bool) {
	o := &p.outlets[link]
	for p.Waits(link, express) {
		s := o.express.head
		if !express {
			s = o.sources[o.turns.Next()].first()
		}
		m := &s.item.Message
		if m.Until <= now {
			p.counts[m.Source].Expired++
			p.remove(s)
			continue
		}
		o.turns.Join(m.Source) // whoever goes by express pays as well
		o.turns.Charge(m.Source, len(m.Bytes)+Cost)
		p.counts[m.Source].Sent++
		p.remove(s)
		return *m, true
	}
	return Message{}, false
}

// first is the oldest of the most urgent messages; there must be one.
func (b *backlog) first() *slot {
	for i := Priorities - 1; ; i-- {
		if s := b.levels[i].head; s != nil {
			return s
		}
	}
}

// remove takes a message out of the chain that it waits in.
func (p *Priority) remove(s *slot) {
	o := &p.outlets[s.link]
	m := &s.item.Message
	b := &o.sources[m.Source]
	if s.in != &o.express {
		b.waits--
		o.waits--
	}
	s.in.remove(s)
	b.bytes -= len(m.Bytes) + Cost
	if b.waits == 0 {
		o.turns.Leave(m.Source)
	}
	if o.waits == 0 && o.express.head == nil {
		o.turns.Forgive()
	}
	if s.item.left--; s.item.left == 0 {
		delete(p.waiting[m.Source], m.ID)
	}
}

// Queued is how many bytes wait of a source for that of some links for which most do.
func (p *Priority) Queued(source int, links Links) (most int) {
	for i := range p.outlets {
		if links.Has(i) {
			most = max(most, p.outlets[i].sources[source].bytes)
		}
	}
	return most
}

// Counts are what became of the messages of a source.
func (p *Priority) Counts(source int) Counts { return p.counts[source] }

func (c *chain) push(s *slot) {
	s.in, s.prev = c, c.tail
	if c.tail == nil {
		c.head = s
	} else {
		c.tail.next = s
	}
	c.tail = s
}

func (c *chain) remove(s *slot) {
	if s.prev == nil {
		c.head = s.next
	} else {
		s.prev.next = s.next
	}
	if s.next == nil {
		c.tail = s.prev
	} else {
		s.next.prev = s.prev
	}
	s.in, s.prev, s.next = nil, nil, nil
}
