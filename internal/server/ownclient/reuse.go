package ownclient

import (
	"bytes"
	"fmt"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/outcome"
)

// Numbers start at the clock, which may repeat after a restart. Until the node has reported the numbers in use, a new
// update can therefore get the number of an earlier run's update. The replicas never execute it, so it must not get
// that update's result. Submit does not wait for the report, because the replay may be waiting for Submit's caller.

// comparePayload compares an executed update with the one that waits under its number. That costs much less than the
// hash that failIfReused would need.
func (c *Client) comparePayload(k reply.Key, payload []byte) {
	if k.Client != c.id {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.waiting[k.Seq]; w != nil {
		w.matched = bytes.Equal(w.payload, payload)
	}
}

// failIfReused ends a waiting update if r is about another update with the same number, and reports whether it did.
// That update has another payload, or was executed before the call or by the replay.
func (c *Client) failIfReused(r reply.Reply) bool {
	use := outcome.Use{Payload: r.Payload, Before: r.Before} // a running replica never reuses an ordinal
	if r.Refused == 0 {
		use.Before = r.Ordinal + 1
	}
	var born outcome.Position
	c.mu.Lock()
	w := c.waiting[r.Seq]
	if w != nil && !w.resumed {
		born.Ordinal = w.born
	}
	if w != nil && !w.again { // no other node has had the update
		born.Ordinal = max(w.born, c.currentNode().Replayed())
	}
	sum, needsHash := r.Payload, w != nil && !w.matched
	c.mu.Unlock()
	if needsHash {
		sum = reply.Sum(w.payload)
	}
	switch {
	case w == nil, !use.Excludes(outcome.Identity{Payload: sum, Born: born}):
		return false
	case w.resumed:
		c.finish(r.Seq, Result{}, fmt.Errorf("%w: update %d was executed with another payload; check that the number "+
			"and the payload are the original ones", ErrSessionExpired, r.Seq))
	default:
		c.replaceNumber(r.Seq)
	}
	return true
}

// replaceNumber ends a new update whose number another update has used, and skips the numbers that may have been in
// flight with that one. The new update can never be executed, so the caller may submit it again.
func (c *Client) replaceNumber(seq uint64) {
	c.renumber(seq, seq+c.window.Load())
	c.finish(seq, Result{}, fmt.Errorf("%w: an earlier run of this replica has used the number %d, so the update was "+
		"not executed; submit it again", ErrSessionExpired, seq))
}
