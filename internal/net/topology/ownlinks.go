package topology

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

const (
	// A link is lossy from a loss of lossyFrom on. It then counts as longer by lossCost for a loss of
	// everything: a lost packet comes late, and not just a little.
	lossyFrom = 0.02
	lossCost  = time.Second
	// A link is worse than it should be if its weight is higher than the least one by a quarter, and by
	// troubleLeast.
	troubleLeast = 5 * time.Millisecond
	// calm is how long a link has to be better before the node says so: one that comes and goes is not good.
	calm = 10 * time.Second
	// down is the weight of a link that is down: worse than any other.
	down = MaxWeight + time.Microsecond
)

// ownLinks is what a node will say about its links.
type ownLinks struct {
	links  [MaxNodes + 1]ownLink // by neighbour
	number uint64                // of the last status
	heard  [MaxNodes + 1]uint64  // by neighbour: the highest number of our own that it told us
	behind bool                  // others have a status of ours that is newer than ours
	repeat clock.Instant         // when to say the same again
	pace   pace
}

// ownLink is the state of one link. 0 is a weight as good as it can be.
type ownLink struct {
	is    time.Duration
	told  time.Duration
	since clock.Instant // if it is better than told: from when on
}

func newOwnLinks() ownLinks { return ownLinks{repeat: clock.Never} }

// Measure says how the link to a neighbour is: the latency of one direction, and which share of its packets is
// lost.
func (s *LinkState) Measure(now clock.Instant, neighbour int, latency time.Duration, loss float64) {
	l := s.topology.Link(s.self, neighbour)
	if l == nil {
		return
	}
	if loss >= lossyFrom {
		latency += time.Duration(min(loss, 1) * float64(lossCost))
	}
	if !l.trouble(latency) {
		latency = 0
	}
	s.own.links[neighbour].set(now, min(latency, MaxWeight))
}

// Down says that the link to a neighbour is down. One that nobody has said anything about is taken for good.
func (s *LinkState) Down(now clock.Instant, neighbour int) {
	if s.topology.Link(s.self, neighbour) != nil {
		s.own.links[neighbour].set(now, down)
	}
}

// trouble reports whether a weight is much higher than the least one.
func (l *Link) trouble(weight time.Duration) bool {
	return weight >= l.Least+max(l.Least/4, troubleLeast)
}

func (l *ownLink) set(now clock.Instant, weight time.Duration) {
	if weight < l.told && l.is >= l.told {
		l.since = now
	}
	l.is = weight
}

// due is when others should hear of a change.
func (l *ownLink) due() clock.Instant {
	much := l.is == 0 || l.is == down || (l.is-l.told).Abs() >= max(l.told/4, troubleLeast)
	switch {
	case l.is == l.told || !much:
		return clock.Never
	case l.is < l.told:
		return l.since.Add(calm)
	}
	return 0
}

// Next is when Say has something to say.
func (s *LinkState) Next() clock.Instant {
	next := s.own.repeat
	if s.own.behind {
		next = 0
	}
	for i := range s.own.links {
		next = min(next, s.own.links[i].due())
	}
	if next == clock.Never {
		return next
	}
	return max(next, s.own.pace.free(ownBurst))
}

// Say returns a status of the node itself, for all its neighbours; nil if there is nothing new to say.
func (s *LinkState) Say(now clock.Instant) []byte {
	if now < s.Next() {
		return nil
	}
	o := &s.own
	o.number++
	o.behind = false
	o.pace.take(now)
	said := status{node: s.self, number: o.number}
	for peer := range o.links {
		l := &o.links[peer]
		if l.due() <= now {
			l.told = l.is
		}
		if l.told > 0 && s.topology.Link(s.self, peer) != nil {
			said.links = append(said.links, report{peer, l.told % down}) // 0 if it is down
		}
	}
	o.repeat = clock.Never
	if len(said.links) > 0 { // who says nothing has no trouble
		o.repeat = now.Add(statusRefresh)
	}
	text := said.encode(s.topology.Network, s.key)
	s.held[s.self], s.graph = &heldStatus{status: said, text: text, until: clock.Never, routed: said.links}, nil
	return text
}

// remind takes a status of the node itself, which it has said before its last start, or which somebody else has
// signed with its key.
func (s *LinkState) remind(from int, got status, text []byte) error {
	o := &s.own
	if from < 1 || from > MaxNodes || got.number <= max(o.number, o.heard[from]) || got.number > statusLast {
		return nil
	}
	if !signed(text, s.topology.Network, s.topology.Node(s.self).PublicKey) {
		return errForged
	}
	o.heard[from] = got.number
	if next := s.resume(); next > o.number {
		o.number, o.behind = next, true
	}
	return nil
}

// resume is the highest number that the nodes know from us. If most neighbours are correct, one that a liar has
// kept from a time when our node was compromised, far above all others, does not count: nobody would follow us
// there.
func (s *LinkState) resume() uint64 {
	var known []uint64
	for _, n := range s.topology.Neighbours(s.self) {
		known = append(known, s.own.heard[n])
	}
	if len(known) == 0 {
		return s.own.number
	}
	slices.Sort(known)
	most := known[(len(known)-1)/2] + statusJump/2
	for known[len(known)-1] > most {
		known = known[:len(known)-1]
	}
	return known[len(known)-1]
}
