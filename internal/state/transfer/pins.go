package transfer

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/quota"
)

const (
	// pinnedFor is how long a checkpoint stays pinned after the last request for it.
	pinnedFor = 30 * time.Second
	// remindEvery is how often a fetcher renews its pins while it has nothing to request.
	remindEvery = pinnedFor / 3
	// readerPins is how many checkpoints all readers together can pin.
	readerPins = 2
	// maxClaims is how many readers' requests for a pin are remembered.
	maxClaims = 1024
)

// Request describes a request for a stored checkpoint.
type Request struct {
	Ordinal uint64 // of the checkpoint
	Size    uint64 // of the checkpoint, in bytes
	Blocks  bool   // it asks for blocks, and not only for hashes
	Sent    uint64 // bytes that were sent to the fetcher since its previous request
}

// Pins is the checkpoints that others are fetching from a replica. It outlives epochs, and is safe for concurrent use.
// The zero value has none.
type Pins struct {
	mu      sync.Mutex
	peers   map[group.ID]pin
	readers map[claim]pin

	inherited []uint64  // see Inherit
	started   time.Time // of the first Inherit
}

// claim is a reader's request for a pin.
type claim struct {
	reader  quota.Party
	ordinal uint64
}

type pin struct {
	Request                // Sent is the sum
	since, heard time.Time // of the first and the last request
}

func (p pin) expired(now time.Time) bool { return now.Sub(p.heard) >= pinnedFor }

// wasteful reports whether a reader is slower than minRate, or has received the checkpoint twice.
func (p pin) wasteful(now time.Time) bool {
	return float64(p.Sent) < minRate*(now.Sub(p.since)-pinnedFor).Seconds() || p.Sent > 2*p.Size
}

// Inherit pins the checkpoints that the process has found at its start, until their fetchers have had time to
// reconnect. Only the first call has an effect.
func (p *Pins) Inherit(now time.Time, ordinals []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.started.IsZero() {
		p.started, p.inherited = now, ordinals
	}
}

// Peer records the request of a replica, in place of its previous one.
func (p *Pins) Peer(now time.Time, from group.ID, r Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.peers == nil {
		p.peers = map[group.ID]pin{}
	}
	p.peers[from] = pin{Request: r, heard: now}
}

// Reader records the request of a reader. Followers request the hashes of every checkpoint, so that pins nothing.
func (p *Pins) Reader(now time.Time, from quota.Party, r Request) {
	if !r.Blocks {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.readers == nil {
		p.readers = map[claim]pin{}
	}
	c := claim{from, r.Ordinal}
	old, known := p.readers[c]
	if !known || old.expired(now) {
		if p.expire(now); len(p.readers) >= maxClaims {
			return
		}
		old = pin{since: now}
	}
	r.Sent += old.Sent
	p.readers[c] = pin{r, old.since, now}
}

func (p *Pins) expire(now time.Time) {
	maps.DeleteFunc(p.readers, func(_ claim, x pin) bool { return x.expired(now) })
	maps.DeleteFunc(p.peers, func(_ group.ID, x pin) bool { return x.expired(now) })
}

// Ordinals returns the pinned checkpoints. The most important ones, those of peers, come last. Without
// forReaders, it returns only those.
func (p *Pins) Ordinals(now time.Time, forReaders bool) []uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(now)
	var inherited, peers []uint64
	if now.Sub(p.started) < pinnedFor {
		inherited = p.inherited
	}
	for _, x := range p.peers {
		peers = append(peers, x.Ordinal)
	}
	if slices.Sort(peers); !forReaders {
		return slices.Compact(peers)
	}
	return slices.Concat(inherited, p.chooseReaders(now), slices.Compact(peers))
}

// chooseReaders serves the oldest claims first. A wasteful claim, and a reader's second one, get only what is left.
func (p *Pins) chooseReaders(now time.Time) (chosen []uint64) {
	claims := slices.SortedFunc(maps.Keys(p.readers), func(a, b claim) int {
		return cmp.Or(p.readers[a].since.Compare(p.readers[b].since), cmp.Compare(a.ordinal, b.ordinal))
	})
	var first, rest []uint64
	seen := map[quota.Party]bool{}
	for _, c := range claims {
		if seen[c.reader] || p.readers[c].wasteful(now) {
			rest = append(rest, c.ordinal)
		} else {
			first = append(first, c.ordinal)
		}
		seen[c.reader] = true
	}
	for _, ordinal := range append(first, rest...) {
		if len(chosen) < readerPins && !slices.Contains(chosen, ordinal) {
			chosen = append(chosen, ordinal)
		}
	}
	slices.Reverse(chosen)
	return chosen
}
