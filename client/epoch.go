package client

import (
	"slices"
	"time"
)

// reconsider looks at the updates without a result when the configuration has changed. It returns those that have to be
// made anew, because clients sign them now or do not any more, with their payloads. The caller holds c.mu.
func (c *Client) reconsider(before, now *Config) (again map[*Pending][]byte) {
	same := before.F == now.F && slices.EqualFunc(before.Replicas, now.Replicas, Replica.equal)
	c.summarize()
	again = map[*Pending][]byte{}
	for p := c.queue.first; p != nil; {
		at := p
		p = p.next               // before at is removed
		at.route.StopMeasuring() // the ranking may be a new one
		hadCopies := at.copies != nil
		c.dropCopies(at)
		switch {
		case c.removed:
			c.end(at, Result{}, &OutcomeUnknownError{at.seq, ErrNotAdmitted})
		case before.SignedUpdates != now.SignedUpdates:
			if at.anew(); at.frame != nil {
				again[at], at.frame = at.frame[len(at.frame)-at.size:], nil
			}
		case !same || at.early || hadCopies || at.update.Spent() != 0: // a reset may have undone what the replicas said
			at.anew()
			c.router.Send(c.routed(at), time.Now())
		}
	}
	return again
}
