package reply

import (
	"math"
	"sync"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/wire"
)

// overhead is what a remembered reply is charged besides its result: its place in the ring and in the map.
const overhead = 256

// Store remembers results within a budget, the newest, and tells whoever waits for one. It is safe for concurrent use, and
// calls nobody while it is locked. The functions given to it are called by the goroutine that calls Put or Refuse (or, if the
// result is known, Wait) and must not block.
type Store struct {
	mu        sync.Mutex
	budget    int
	used      int
	place     map[Key]uint64 // position in the ring
	ring      []Reply        // position p is at p & (len-1)
	first     uint64         // oldest position held
	next      uint64         // position of the next reply
	waiters   map[Key]*waiter
	followers map[wire.ClientID][]*follower // slices are replaced, never changed: calls are made from them unlocked
	calls     sync.Pool                     // *[]call

	watchers map[topic][]*Subscription // the oldest first
	progress Progress
	horizon  uint64       // every update in the stream after this ordinal, up to progress.Ordinal, has its reply here
	silent   []keyHorizon // the oldest first
}

// waiter is one who waits for one reply. Those who wait for the same reply make a list.
type waiter struct {
	fn   func(Reply)
	more *waiter
}

type follower struct{ fn func(Reply) }

// call is one function to be called when the store is unlocked again.
type call struct {
	fn func(Reply)
	r  Reply
}

// New returns a store that remembers replies of budget bytes in all, each charged with its result and a fixed overhead. The
// newest reply is remembered whatever its size.
func New(budget int) *Store {
	return &Store{
		budget:    budget,
		place:     map[Key]uint64{},
		ring:      make([]Reply, 64),
		waiters:   map[Key]*waiter{},
		followers: map[wire.ClientID][]*follower{},
		watchers:  map[topic][]*Subscription{},
		calls:     sync.Pool{New: func() any { return new([]call) }},
	}
}

// Put is Publish for results alone, without any statement about their ordinals.
func (s *Store) Put(batch []Reply) {
	calls := s.calls.Get().(*[]call)
	s.mu.Lock()
	s.put(batch, calls)
	s.mu.Unlock()
	s.run(calls)
}

func (s *Store) put(batch []Reply, calls *[]call) {
	for i := range batch {
		r := &batch[i]
		if r.Refused == 0 {
			s.hold(r)
		} else if _, held := s.place[r.Key]; held {
			continue
		} else {
			s.horizon, r.Before = max(s.horizon, r.Ordinal), r.Ordinal+1
		}
		if s.resolve(r, calls); r.Claim {
			s.progress.Claims++
		}
	}
}

// Refuse is RefuseAt for refusals whose ordinal is not known.
func (s *Store) Refuse(batch []effect.Refusal) { s.RefuseAt(math.MaxUint64, batch) }

// RefuseAt reports updates that the core refused when it had executed the given ordinal. The refusal of a used number
// whose result is remembered is skipped: its waiters have that result.
func (s *Store) RefuseAt(executed uint64, batch []effect.Refusal) {
	calls := s.calls.Get().(*[]call)
	s.mu.Lock()
	s.refuse(executed, batch, calls)
	s.mu.Unlock()
	s.run(calls)
}

func (s *Store) refuse(executed uint64, batch []effect.Refusal, calls *[]call) {
	for _, f := range batch {
		r := Reply{Key: Key{Client: f.Client, Seq: f.Seq}, Refused: f.Why}
		spent := f.Why == effect.Duplicate || f.Why == effect.Expired
		if _, held := s.place[r.Key]; held && (spent || f.Why == Unknown) {
			continue
		}
		if spent && executed <= s.progress.Ordinal {
			r.Before = s.horizonOf(f.Client) + 1
		}
		s.resolve(&r, calls)
	}
}

// Get returns the result of an update if it is remembered.
func (s *Store) Get(k Key) (Reply, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.place[k]
	if !ok {
		return Reply{}, false
	}
	return s.ring[at&s.mask()], true
}

// Wait calls fn exactly once: with the result when it is known, at once if it is, or with the reason why there will be none.
// After cancel it is not called, unless it is being called already.
func (s *Store) Wait(k Key, fn func(Reply)) (cancel func()) {
	s.mu.Lock()
	if at, ok := s.place[k]; ok {
		r := s.ring[at&s.mask()]
		s.mu.Unlock()
		fn(r)
		return func() {}
	}
	w := &waiter{fn: fn, more: s.waiters[k]}
	s.waiters[k] = w
	s.mu.Unlock()
	return func() { s.forget(k, w) }
}

// Follow calls fn with every reply and refusal for this client from now on, in order, until cancel; fn may be in the middle
// of its last call when cancel returns.
func (s *Store) Follow(client wire.ClientID, fn func(Reply)) (cancel func()) {
	f := &follower{fn: fn}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.followers[client]
	s.followers[client] = append(old[:len(old):len(old)], f)
	return func() { s.unfollow(client, f) }
}

// Len is how many replies are remembered, and how many bytes they are charged.
func (s *Store) Len() (replies, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.place), s.used
}

func (s *Store) mask() uint64 { return uint64(len(s.ring) - 1) }

func charge(r *Reply) int { return overhead + len(r.Result) }

// hold evicts the oldest replies until r fits the budget or the store is empty, and then adds r.
func (s *Store) hold(r *Reply) {
	s.used += charge(r)
	for s.used > s.budget && s.first != s.next {
		old := &s.ring[s.first&s.mask()]
		s.used -= charge(old)
		if s.place[old.Key] == s.first { // and not a newer reply of the same name
			delete(s.place, old.Key)
			s.horizon = max(s.horizon, old.Ordinal)
		}
		*old = Reply{}
		s.first++
	}
	if s.next-s.first == uint64(len(s.ring)) {
		s.grow()
	}
	s.ring[s.next&s.mask()] = *r
	s.place[r.Key] = s.next
	s.next++
}

func (s *Store) grow() {
	bigger := make([]Reply, 2*len(s.ring))
	for p := s.first; p != s.next; p++ {
		bigger[p&uint64(len(bigger)-1)] = s.ring[p&s.mask()]
	}
	s.ring = bigger
}

// resolve notes the calls that a reply or refusal asks for. Waiters are done with; followers stay.
func (s *Store) resolve(r *Reply, calls *[]call) {
	if w := s.waiters[r.Key]; w != nil {
		delete(s.waiters, r.Key)
		for ; w != nil; w = w.more {
			*calls = append(*calls, call{w.fn, *r})
		}
	}
	for _, w := range s.watchers[topic{r.Client, claim.TopicOf(r.Seq)}] {
		*calls = append(*calls, call{w.fn, *r})
	}
	if len(s.followers) == 0 {
		return
	}
	for _, f := range s.followers[r.Client] {
		*calls = append(*calls, call{f.fn, *r})
	}
}

func (s *Store) run(calls *[]call) {
	for i := range *calls {
		c := &(*calls)[i]
		c.fn(c.r)
	}
	clear(*calls)
	*calls = (*calls)[:0]
	s.calls.Put(calls)
}

func (s *Store) forget(k Key, w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.waiters[k]
	if at == w {
		if w.more == nil {
			delete(s.waiters, k)
		} else {
			s.waiters[k] = w.more
		}
		return
	}
	for ; at != nil; at = at.more {
		if at.more == w {
			at.more = w.more
			return
		}
	}
}

func (s *Store) unfollow(client wire.ClientID, f *follower) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.followers[client]
	if len(old) == 1 && old[0] == f {
		delete(s.followers, client)
		return
	}
	rest := make([]*follower, 0, len(old))
	for _, g := range old {
		if g != f {
			rest = append(rest, g)
		}
	}
	if len(rest) < len(old) {
		s.followers[client] = rest
	}
}
