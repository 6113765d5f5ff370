package ownclient

import (
	"fmt"

	"github.com/primebft/prime/internal/apply/reply"
)

// Numbers start at the clock, which may repeat after a restart. Until the node has reported the numbers in use, a new
// update can therefore get the number of an earlier run's update. The replicas never execute it, so it must not get
// that update's result. Submit does not wait for the report, because the replay may be waiting for Submit's caller.

// isOfEarlierRun reports whether a new update waits for a result that belongs to another update with the same number:
// one that the replay has executed, or one with another payload, which was in flight or whose log was lost.
func (c *Client) isOfEarlierRun(r reply.Reply) bool {
	c.mu.Lock()
	w := c.waiting[r.Seq]
	replayed := w != nil && !w.again && r.Ordinal <= c.currentNode().Replayed() // no other node has had the update
	c.mu.Unlock()
	return replayed || w != nil && !w.resumed && r.Payload.Excludes(w.payload)
}

// replaceNumber ends a new update whose number another update has used, and skips the numbers that may have been in
// flight with that one. The new update can never be executed, so the caller may submit it again.
func (c *Client) replaceNumber(seq uint64) {
	c.renumber(seq, seq+c.window.Load())
	c.finish(seq, Result{}, fmt.Errorf("%w: an earlier run of this replica has used the number %d, so the update was "+
		"not executed; submit it again", ErrSessionExpired, seq))
}
