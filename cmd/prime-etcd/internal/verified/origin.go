package verified

import (
	"sync"
	"time"
)

const (
	// tryAfter is how many times as long as its last update took a replica is left alone, unless it is the chosen one.
	// So none that is slow, silent or lying costs more than a hundredth of the time.
	tryAfter = 100
	// wins is how many times in a row another replica has to be quicker than the chosen one usually is.
	wins = 5
	// muchQuicker is how many times quicker it has to be for once to be enough.
	muchQuicker = 4
)

// origins chooses the replica that introduces updates: the quickest. That is as a rule the leader, which saves a way
// and a signature, and never a liar that holds each update back for just less than the client's retry.
type origins struct {
	mu       sync.Mutex
	replicas []origin
	chosen   int           // its index
	usual    time.Duration // a moving average of what updates take with it; 0: unknown
}

type origin struct {
	tryAt time.Time
	won   int
}

// choose is the id of one of n replicas, for the next update.
func (o *origins) choose(now time.Time, n int) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.replicas) != n {
		o.replicas, o.chosen, o.usual = make([]origin, n), 0, 0
	}
	for i := range o.replicas {
		if r := &o.replicas[i]; i != o.chosen && o.usual > 0 && !now.Before(r.tryAt) {
			r.tryAt = now.Add(patience) // one try at a time
			return i + 1
		}
	}
	return o.chosen + 1
}

// took notes the end of an update.
func (o *origins) took(id int, begun, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if id > len(o.replicas) {
		return
	}
	r, took := &o.replicas[id-1], now.Sub(begun)
	if at := now.Add(tryAfter * took); id-1 != o.chosen || at.After(r.tryAt) { // no quick one makes up for a slow one
		r.tryAt = at
	}
	switch {
	case id-1 == o.chosen && o.usual == 0:
		o.usual = took
	case id-1 == o.chosen:
		if took > muchQuicker*o.usual { // another one is tried at once, and takes over if it is only this one
			o.replicas[id%len(o.replicas)].tryAt = now
		}
		o.usual += (took - o.usual) / 4
	case took >= o.usual:
		r.won = 0
	case r.won+1 < wins && muchQuicker*took > o.usual:
		r.won, r.tryAt = r.won+1, now
	default:
		r.won, o.chosen, o.usual = 0, id-1, took
	}
}
