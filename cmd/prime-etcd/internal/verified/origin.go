package verified

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/primebft/prime/client"
)

const (
	// tryAfter is how many times as long as its last update took a replica is left alone, unless it is the chosen one.
	// So none that is silent or far slower costs more than a hundredth of the time.
	tryAfter = 100
	// A replica that is tried takes turns with the chosen one, until it has been quicker so many times more than slower,
	// or the other way round. Times vary much.
	wins, losses = 10, 3
	// decisive is how many times quicker or slower it has to be for once to be enough.
	decisive = 4
)

// origins chooses the replica that introduces updates: the quickest. So it is never a liar that holds each update
// back for just less than the client's retry.
type origins struct {
	mu          sync.Mutex
	replicas    []origin
	chosen      int           // its index
	usual, last time.Duration // what updates take with it: a moving average, and the newest; 0: unknown
	turn        bool          // another one may be tried
}

type origin struct {
	tryAt time.Time
	last  time.Duration // what the update took that tryAt comes from
	lead  int           // wins less losses
}

// choose is the id of one of n replicas, for the next update.
func (o *origins) choose(now time.Time, n int) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.replicas) != n {
		o.replicas, o.chosen, o.usual = make([]origin, n), 0, 0
	}
	next := o.chosen
	for i, r := range o.replicas { // who is due for longest: a trial that stays undecided keeps no other from its own
		if i != o.chosen && o.turn && !now.Before(r.tryAt) && (next == o.chosen || r.tryAt.Before(o.replicas[next].tryAt)) {
			next = i
		}
	}
	if next != o.chosen {
		o.replicas[next].tryAt, o.turn = now.Add(patience), false // one try at a time
	}
	return next + 1
}

// ended records the outcome of an update. One that failed as overloaded says nothing about its replica, which the
// client may not even have asked, so a trial of that replica is due again.
func (o *origins) ended(id int, begun, now time.Time, err error) {
	if !errors.Is(err, client.ErrOverloaded) {
		o.took(id, begun, now)
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if id <= len(o.replicas) && o.replicas[id-1].tryAt.Equal(begun.Add(patience)) { // as choose postponed it
		o.replicas[id-1].tryAt = now
	}
}

// took notes the end of an update.
func (o *origins) took(id int, begun, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if id > len(o.replicas) {
		return
	}
	r, took := &o.replicas[id-1], now.Sub(begun)
	if at := now.Add(min(tryAfter*took, time.Minute)); id-1 != o.chosen || at.After(r.tryAt) {
		r.tryAt, r.last = at, took // of the chosen one, no quick update makes up for a slow one
	}
	if id-1 == o.chosen {
		if o.usual = cmp.Or(o.usual, took); took > decisive*o.usual { // it may be only this one
			o.tryQuicker(took, now)
		}
		o.usual, o.last, o.turn = o.usual+(took-o.usual)/4, took, true
		return
	}
	if r.lead--; took < o.last {
		r.lead += 2
	}
	switch {
	case r.lead >= wins, decisive*took < o.usual:
		r.lead, o.chosen, o.usual, o.last = 0, id-1, took, took
	case r.lead <= -losses, took > decisive*o.usual:
		r.lead = 0
	default:
		r.tryAt = now
	}
}

// tryQuicker lets a replica be tried at once that has been much quicker than a time. One that is left alone for being
// slow stays so.
func (o *origins) tryQuicker(than time.Duration, now time.Time) {
	for i := range o.replicas {
		if r := &o.replicas[i]; i != o.chosen && decisive*r.last < than {
			r.tryAt = now
			return
		}
	}
}
