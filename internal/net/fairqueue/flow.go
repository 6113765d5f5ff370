package fairqueue

import (
	"slices"

	"github.com/primebft/prime/internal/proto/clock"
)

// Statuses are what a neighbour is to be told of pairs, at most so many; it is not to be told again. Pairs that are
// left out come first the next time.
func (r *Reliable) Statuses(link, most int) (all []Status) {
	for n, i := range r.live {
		f := r.flows[i]
		if !f.hops[link].owed {
			continue
		}
		if len(all) == most {
			r.live = slices.Concat(r.live[n:], r.live[:n])
			break
		}
		f.hops[link].owed = false
		all = append(all, Status{f.pair, f.session, f.has, f.acked, max(0, r.o.Budget-f.bytes)})
	}
	return all
}

// Owes reports whether a neighbour is to be told of pairs.
func (r *Reliable) Owes(link int) bool {
	return slices.ContainsFunc(r.live, func(i int) bool { return r.flows[i].hops[link].owed })
}

// Told takes what a neighbour says of a pair. It can only keep its own link from being used well.
func (r *Reliable) Told(now clock.Instant, link int, s Status) {
	f := r.flows[r.index(s.Pair)]
	if f == nil || f.session != s.Session {
		return
	}
	h := &f.hops[link]
	r.oweAck(f, link, h.owedAck || f.ack != nil && s.Acked < f.acked)
	if s.Has < h.has || s.Has > f.acked+Window {
		return // overtaken, or not true
	}
	if s.Has > h.has {
		h.has, h.moved, h.pause = s.Has, now, resendAfter
		h.next = max(h.next, s.Has+1)
		h.beyond = f.span(s.Has, h.next)
	}
	h.room = s.Room
	r.progress(now, f, link)
}

// NextAck is the proof of how far a destination is that a neighbour is to be given; nil if there is none.
func (r *Reliable) NextAck(link int) []byte {
	for _, i := range r.live {
		if f := r.flows[i]; r.acks[link] > 0 && f.hops[link].owedAck {
			r.oweAck(f, link, false)
			return f.ack
		}
	}
	return nil
}

// OwesAck reports whether NextAck has something.
func (r *Reliable) OwesAck(link int) bool { return r.acks[link] > 0 }

// oweAck notes whether a neighbour is to be given the proof of how far a destination is.
func (r *Reliable) oweAck(f *flow, link int, owed bool) {
	h := &f.hops[link]
	if owed == h.owedAck {
		return
	}
	if h.owedAck = owed; owed {
		r.acks[link]++
	} else {
		r.acks[link]--
	}
}

// News reports whether an acknowledgement says more than is known. Only then it is worth looking whether it is
// genuine. One that comes too soon after the last is passed over, and the neighbour told how far this node is: it
// says it again. Each neighbour has its own limit, so that replays cannot displace a newer acknowledgement.
func (r *Reliable) News(now clock.Instant, a Ack, from int) bool {
	f := r.flow(a.Pair, a.Session)
	if f == nil || a.UpTo <= f.acked || a.UpTo > maxAcked || a.Source == r.o.Self && a.UpTo > f.last {
		return false
	}
	soon := now < f.hops[from].nextAck
	f.hops[from].owed = f.hops[from].owed || soon
	return !soon
}

// Acked takes a genuine acknowledgement, by which a link has brought it; -1 for one of this node. What it frees
// makes room.
func (r *Reliable) Acked(now clock.Instant, a Ack, proof []byte, from int) {
	f := r.flow(a.Pair, a.Session)
	if f == nil || a.UpTo <= f.acked && a.Dest != r.o.Self || a.Source == r.o.Self && a.UpTo > f.last {
		return
	}
	f.ack, f.heard, f.stuck = proof, now, false
	if from >= 0 {
		f.hops[from].nextAck = now.Add(ackLeast)
	}
	f.forget(a.UpTo)
	for i := range f.hops {
		r.oweAck(f, i, i != from)
	}
	r.freed(now, f)
}

// freed lets neighbours that send segments of a flow know that there is room again, and sends on.
func (r *Reliable) freed(now clock.Instant, f *flow) {
	for i := range f.hops {
		f.hops[i].owed = f.hops[i].owed || f.from.Has(i)
		r.progress(now, f, i)
	}
}

// forget drops what the destination has taken.
func (f *flow) forget(upTo uint64) {
	for n := f.acked + 1; n <= min(upTo, f.acked+Window); n++ {
		f.drop(n)
	}
	f.acked = max(f.acked, upTo)
	for f.has = max(f.has, upTo); f.get(f.has+1) != nil; {
		f.has++
	}
}

// Take is the next segment of a source for this node; false if it has not come.
func (r *Reliable) Take(now clock.Instant, source int) (Segment, bool) {
	f := r.flows[r.index(Pair{source, r.o.Self})]
	if f == nil || f.has <= f.acked {
		return Segment{}, false
	}
	s := f.get(f.acked + 1).Segment
	f.forget(f.acked + 1)
	r.freed(now, f)
	return s, true
}

// Acks are how far this node is as a destination, for all sources that should hear of it now.
func (r *Reliable) Acks(now clock.Instant) (all []Ack) {
	for source := range r.o.Nodes {
		f := r.flows[r.index(Pair{source, r.o.Self})]
		if f == nil || f.said == f.acked || f.said > 0 && now.Sub(f.saidAt) < ackEvery {
			continue
		}
		f.said, f.saidAt = f.acked, now
		all = append(all, Ack{f.pair, f.session, f.acked})
	}
	return all
}

// Unacked are the segments of this node that a destination has not acknowledged, in order: when it starts anew,
// they are sent again in a new session.
func (r *Reliable) Unacked(dest int) (all []Segment) {
	f := r.flows[r.index(Pair{r.o.Self, dest})]
	if f == nil {
		return nil
	}
	for n := f.acked + 1; n <= f.last; n++ {
		all = append(all, f.get(n).Segment)
	}
	return all
}

// Anew says that a neighbour may know nothing any more: it is told everything, and gets everything that nobody
// says it has.
func (r *Reliable) Anew(now clock.Instant, link int) {
	for _, i := range r.live {
		f := r.flows[i]
		for _, s := range f.ring {
			if s != nil {
				s.known &^= Link(link)
			}
		}
		f.hops[link] = hop{has: f.acked, room: r.o.Budget, next: f.acked + 1, moved: now, pause: resendAfter,
			ready: f.hops[link].ready, owed: true, owedAck: f.hops[link].owedAck}
		r.oweAck(f, link, f.ack != nil)
		r.progress(now, f, link)
	}
}
