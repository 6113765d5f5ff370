package gateway

import (
	"maps"
	"sync"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// Limits of what clients say of results.
const (
	mostDoubters = 16        // clients whose word is remembered
	doubted      = time.Hour // for how long
)

// doubts is which clients said lately that replicas return different results for one of their updates. None of them can
// prove it. So the word of each is one of several, which hides nobody else's, and it ends by itself.
type doubts struct {
	mu sync.Mutex
	by map[wire.ClientID]doubt
}

type doubt struct {
	ordinal uint64 // of the update
	said    time.Time
}

// add notes a client's word, and reports whether that is news: not if the client has said so lately, or enough others
// have.
func (d *doubts) add(client wire.ClientID, ordinal uint64, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.forget(now)
	if _, known := d.by[client]; known || len(d.by) >= mostDoubters {
		return false
	}
	if d.by == nil {
		d.by = map[wire.ClientID]doubt{}
	}
	d.by[client] = doubt{ordinal, now}
	return true
}

// last is the highest ordinal of these updates, and how many clients have said it; 0 if none has.
func (d *doubts) last(now time.Time) (ordinal uint64, clients int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.forget(now)
	for _, one := range d.by {
		ordinal = max(ordinal, one.ordinal)
	}
	return ordinal, len(d.by)
}

// forget drops what was said too long ago. The caller holds d.mu.
func (d *doubts) forget(now time.Time) {
	maps.DeleteFunc(d.by, func(_ wire.ClientID, one doubt) bool { return now.Sub(one.said) >= doubted })
}
