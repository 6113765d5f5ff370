package shape

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Space is the strategies against one cluster. It knows the cluster's settings, and nothing about particular attacks:
// every parameter is drawn independently, on a logarithmic scale or at an end of its range.
type Space struct {
	Rand    *rand.Rand
	Correct group.Set
	Wire    wire.Limits
	Leader  bool          // the adversary leads a view
	Unit    time.Duration // a correct leader's interval between proposals
	Length  time.Duration // of the attack
}

// mostRules is the number of rules up to which mutations let a strategy grow.
const mostRules = 10

// Draw returns a random strategy: one source of messages, and a few other rules.
func (s *Space) Draw() Strategy {
	strategy := Strategy{s.rule(s.source())}
	for range 1 + s.Rand.IntN(4) {
		strategy = append(strategy, s.rule(s.action()))
	}
	return strategy
}

// Mutate returns a copy of a strategy with a few changes. It may take rules from another strategy.
func (s *Space) Mutate(parent, other Strategy) Strategy {
	child := slices.Clone(parent)
	for range 1 + s.Rand.IntN(3) {
		if len(child) == 0 {
			return s.Draw()
		}
		i, room := s.Rand.IntN(len(child)), len(child) < mostRules
		switch choice := s.Rand.IntN(10); {
		case choice < 3 && room:
			child = slices.Insert(child, s.Rand.IntN(len(child)+1), s.rule(s.action()))
		case choice < 4 && room && len(other) > 0:
			child = append(child, other[s.Rand.IntN(len(other))])
		case choice < 6:
			child = slices.Delete(child, i, i+1)
		default:
			s.vary(&child[i])
		}
	}
	return child
}

// vary changes one parameter of a rule.
func (s *Space) vary(r *Rule) {
	for old := *r; *r == old; {
		fresh := s.rule(r.Action)
		switch s.Rand.IntN(8) {
		case 0:
			if s.Rand.IntN(2) == 0 && r.Kinds&fresh.Kinds != 0 {
				fresh.Kinds &= r.Kinds
			}
			r.Kinds = fresh.Kinds
		case 1:
			r.Peers = fresh.Peers
		case 2:
			r.Time = fresh.Time
		case 3:
			r.Time = min(s.Length, r.Time*time.Duration(50+s.Rand.IntN(125))/100).Round(time.Microsecond)
		case 4:
			r.Count = fresh.Count
		case 5:
			r.Size = fresh.Size
		case 6:
			r.Updates = fresh.Updates
		default:
			r.From, r.Until, r.Period = fresh.From, fresh.Until, fresh.Period
		}
	}
}

func (s *Space) source() Action {
	switch {
	case s.Leader && s.Rand.IntN(2) == 0:
		return Propose
	case s.Rand.IntN(4) == 0:
		return Offer
	}
	return Request
}

// action favours Drop, because it is the only action that selects recipients.
func (s *Space) action() Action {
	if s.Rand.IntN(3) == 0 {
		return Drop
	}
	if a := Action(s.Rand.IntN(int(Request) + 1)); !a.creates() {
		return a
	}
	return s.source()
}

// rule draws the parameters that an action uses.
func (s *Space) rule(a Action) Rule {
	r, window := Rule{Action: a}, max(s.Wire.Lane, s.Wire.Window)
	if !a.creates() {
		r.Kinds, r.Peers = s.kinds(), s.peers()
	}
	switch a {
	case Drop, Delay, Split:
		if s.Rand.IntN(3) == 0 {
			r.Count = s.number(2, window)
		}
		if a == Delay {
			r.Time = s.duration(s.Unit/4, s.Length/2)
		}
	case Trickle:
		r.Time = s.duration(s.Unit/4, s.Length/4)
	case Save, Reverse, Shuffle:
		r.Count, r.Time = s.number(2, window), s.duration(s.Unit, s.Length/2)
	case Repeat:
		r.Count, r.Time = s.number(1, window), s.duration(s.Unit/16, 16*s.Unit)
	case Replay:
		r.Count, r.Time = s.number(window, 256*window), s.duration(s.Unit/128, s.Unit)
	case Request, Offer, Propose:
		r.Count, r.Time = s.number(4, window+window/4), s.duration(s.Unit/32, 8*s.Unit)
		if r.Size = s.number(64, s.Wire.RequestBytes); a != Propose && s.Rand.IntN(4) == 0 {
			r.Updates = s.number(1, s.Wire.RequestUpdates)
		}
	}
	switch moment := s.Length * time.Duration(1+s.Rand.IntN(15)) / 20; s.Rand.IntN(10) {
	case 0:
		r.From = moment
	case 1:
		r.Until = moment
	case 2:
		r.Period = s.duration(4*s.Unit, s.Length/2)
	}
	return r
}

// kinds draws one step of the ordering protocol, a random set of all kinds, or all kinds.
func (s *Space) kinds() Kinds {
	const all = 1<<(wire.LastKind+1) - 2
	switch s.Rand.IntN(8) {
	case 0:
		return 0
	case 1, 2:
		return Kinds(s.Rand.Uint64() & all)
	case 3, 4:
		return Kinds(s.Rand.Uint64() & s.Rand.Uint64() & all)
	}
	return 1 << (1 + s.Rand.IntN(int(wire.KindCommit)))
}

// peers draws a number of correct replicas, and then that many of them.
func (s *Space) peers() (peers group.Set) {
	ids := slices.Collect(s.Correct.All())
	for _, i := range s.Rand.Perm(len(ids))[:s.Rand.IntN(len(ids))] {
		peers = peers.With(ids[i])
	}
	return peers
}

// number uses no floating point, so that a seed gives the same strategies on every platform.
func (s *Space) number(least, most int) int {
	switch choice := s.Rand.IntN(8); {
	case choice == 0 || most <= least:
		return least
	case choice < 3:
		return most
	}
	octave := least << s.Rand.IntN(bits.Len(uint(most/least)))
	return min(most, octave+s.Rand.IntN(octave))
}

// duration draws a frequency, so that the fast end of the range is the more likely one.
func (s *Space) duration(least, most time.Duration) time.Duration {
	return (most / time.Duration(s.number(1, int(most/least)))).Round(time.Microsecond)
}
