package node

import (
	"math"
	"sync"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/proto/clock"
)

// All updates wait while the last checkpoint of an epoch is made. So a replica writes its state ahead before it votes
// for a change, while updates go on. The last checkpoint is written over that, and little differs by then. As when a
// running machine is moved, it does so again until no less is left.

const (
	// aheadLeft is how many bytes are written in a moment: with so few, nothing is won by another turn.
	aheadLeft = 32 << 20
	// aheadTime is when a replica votes although its state is not ahead: its disk is too slow.
	aheadTime = 10 * time.Minute
	// aheadPause is from when on the state is written ahead again in the same epoch. A replica that asks for its renewal
	// without end must not have the others write without end.
	aheadPause = 2 * aheadTime
	// aheadPoll is how often a replica looks whether its state has been written.
	aheadPoll = 20 * time.Millisecond
)

// ahead is the state that a replica has written ahead in this epoch.
type ahead struct {
	mu    sync.Mutex
	begun time.Time
	ended chan struct{} // nil: it has not begun
}

// Ahead has the state written ahead, waits a moment for that, and reports whether the replica may vote for a change.
func (n *Node) Ahead(wait time.Duration) bool {
	if !n.durable() || n.checkpoints.small() {
		return true
	}
	a := &n.ahead
	a.mu.Lock()
	if a.ended == nil || time.Since(a.begun) > aheadPause {
		a.begun, a.ended = time.Now(), make(chan struct{})
		go func(ended chan<- struct{}) {
			defer close(ended)
			n.writeAhead()
		}(a.ended)
	}
	ended := a.ended
	a.mu.Unlock()
	select {
	case <-ended:
	case <-n.stop:
		return true
	case <-time.After(wait):
	}
	select {
	case <-ended:
		return true
	default:
		return false
	}
}

// writeAhead writes the state ahead until what is left is little, or does not become less.
func (n *Node) writeAhead() {
	begun := time.Now()
	for before := int64(math.MaxInt64); time.Since(begun) < aheadTime; {
		s := n.sketch()
		if s.state == sketchFailed {
			return
		}
		if s.state == sketchGivenUp { // a checkpoint was due, and is written over what there was
			continue
		}
		if s.bytes <= aheadLeft || s.bytes > before/2 {
			n.log.Info("wrote the state to disk in advance, so that the reconfiguration does not delay updates",
				"took", time.Since(begun).Round(time.Millisecond))
			return
		}
		before = s.bytes
	}
}

// sketch is a state that is written ahead. It looks like a checkpoint, and is never one.
type sketch struct {
	state sketchState
	bytes int64 // that differed from what was there
}

type sketchState int

const (
	sketchAwaited sketchState = iota // the application has not come to it, or it is being written
	sketchWritten
	sketchGivenUp // for a checkpoint
	sketchFailed  // there will be none
)

// sketch writes the state once, as the application has it now.
func (n *Node) sketch() sketch {
	n.loop.events.put(1, func(clock.Instant) {
		state := n.loop.host.Core().State()
		if n.checkpoints.sketches(state.Ordinal > 0 && n.loop.host.Ending().Decided == 0) {
			n.records.Sketch(state)
		}
	})
	again, late := time.NewTicker(aheadPoll), time.After(aheadTime)
	defer again.Stop()
	for {
		select {
		case <-again.C:
			if s := n.checkpoints.sketched(); s.state != sketchAwaited {
				return s
			}
		case <-n.stop:
			return sketch{state: sketchFailed}
		case <-late: // the application has stopped
			return sketch{state: sketchFailed}
		}
	}
}

// small reports whether the last checkpoint was made so quickly that nobody waits for another one.
func (c *checkpoints) small() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return 0 < c.stats.Bytes && c.stats.Bytes < aheadLeft
}

// sketches notes that the state is to be written ahead, if that can be now. Only the loop calls it.
func (c *checkpoints) sketches(possible bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sketch = sketch{}
	switch {
	case !possible:
		c.sketch.state = sketchFailed
	case c.wanted != 0:
		c.sketch.state = sketchGivenUp
	}
	return c.sketch.state == sketchAwaited
}

// sketched is what has come of that. It is forgotten once it is known.
func (c *checkpoints) sketched() (s sketch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, c.sketch = c.sketch, sketch{}
	return s
}

// Sketch writes the state ahead. It does not wait.
func (c *checkpoints) Sketch(d *delivery.Due, s app.Snapshot) {
	c.withSnapshot(s, func() {
		bytes, err := c.lay(d, s)
		if s != nil {
			s.Release()
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.sketch = sketch{sketchWritten, bytes}
		if c.wanted != 0 {
			c.sketch.state = sketchGivenUp
		} else if err != nil {
			c.log.Info("cannot write the state to disk in advance of the reconfiguration", "why", err)
			c.sketch.state = sketchFailed
		}
	})
}

// lay writes a state that is no checkpoint.
func (c *checkpoints) lay(d *delivery.Due, s app.Snapshot) (differed int64, err error) {
	w, err := c.store.Begin(d.State.Ordinal, c.pins()...)
	if err != nil {
		return 0, err
	}
	defer w.Abort()
	w.Gentle = true
	if err := fill(w, c.wants, c.labelled(d), s); err != nil {
		return 0, err
	}
	return w.Lay()
}

// wants reports whether a checkpoint is wanted.
func (c *checkpoints) wants() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wanted != 0
}
