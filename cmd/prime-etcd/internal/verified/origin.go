package verified

import (
	"sync"
	"time"
)

const (
	// sampleEvery is how often an update goes to f+1 replicas only to see how long that takes.
	sampleEvery = time.Second
	// slower is how many times as long the usual replica may take; distrust is for how long all updates go to f+1 then.
	slower   = 3
	distrust = 10 * time.Second
)

// origin judges the replica that introduces the front's updates. A liar could hold each back for just less than the
// client's retry. An update that goes to f+1 replicas reaches a correct one, so it shows what is possible.
type origin struct {
	mu             sync.Mutex
	usual, urgent  time.Duration // moving averages of what updates take; 0: unknown
	sampled, until time.Time
	fresh          time.Time // when an update last went to f+1 replicas, and so brought a fresh ordered time
}

func (o *origin) freshen() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.fresh = time.Now()
}

func (o *origin) sinceFresh() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return time.Since(o.fresh)
}

// distrusted reports whether an update has to go to f+1 replicas.
func (o *origin) distrusted(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now.Sub(o.sampled) >= sampleEvery {
		o.sampled = now
		return true
	}
	return now.Before(o.until)
}

// took notes an update that was executed.
func (o *origin) took(urgent bool, begun, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	took := now.Sub(begun)
	switch {
	case urgent && o.urgent == 0:
		o.urgent = took
	case urgent:
		o.urgent += (min(took, 4*o.urgent) - o.urgent) / 2
	default:
		o.usual += (took - o.usual) / 8
	}
	if o.urgent > 0 && o.usual > slower*o.urgent+2*time.Millisecond {
		o.usual, o.until = 0, now.Add(distrust)
	}
}
