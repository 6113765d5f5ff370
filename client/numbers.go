package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/choice"
)

// renumbering is what happens when replicas refuse the number of a new update: this machine's clock is wrong, or was
// when the client ran before. They are asked which numbers they take, so that the next update is not refused, too.
type renumbering struct {
	refused []*Pending // whoever submitted them is told once that is known
	answers map[group.ID]uint64
	until   time.Time     // not longer
	done    chan struct{} // closed when it ends
}

func (r *renumbering) open() bool { return r.done != nil }

// Renumber asks the replicas which numbers they accept from this client, and continues above these. It takes up to a
// second, or five times Config.Retry if fewer than 2f+1 replicas answer; then the numbers continue at the clock.
//
// Without it, the first update of a client whose clock is behind ordered time may fail with ErrSessionExpired. That
// includes clients with correct clocks, for as long as ordered time is ahead because the replicas' clocks once were. A
// program that submits one update and exits calls Renumber after Dial.
func (c *Client) Renumber(ctx context.Context) error {
	c.mu.Lock()
	c.beginRenumbering()
	done := c.renumbering.done
	c.mu.Unlock()
	signal(c.due)
	select {
	case <-done:
		return nil
	case <-c.life.Done():
		return ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("client: asking for sequence numbers: %w", ctx.Err())
	}
}

// beginRenumbering asks the replicas, unless they are being asked. The caller holds c.mu.
func (c *Client) beginRenumbering() {
	if c.renumbering.open() {
		return
	}
	c.renumbering = renumbering{answers: map[group.ID]uint64{}, done: make(chan struct{}),
		until: time.Now().Add(5 * c.config().Retry)} // a replica that can answer takes a second
	c.askNumbers()
}

// expired ends an update whose number f+1 replicas refuse. The caller holds c.mu.
func (c *Client) expired(p *Pending) {
	if p.again {
		c.end(p, Result{}, ErrSessionExpired)
		return
	}
	p.frame = nil // nobody else is asked
	c.beginRenumbering()
	c.renumbering.refused = append(c.renumbering.refused, p)
}

// askNumbers asks the replicas that are connected and have not answered. The caller holds c.mu.
func (c *Client) askNumbers() {
	for _, l := range c.links {
		if _, answered := c.renumbering.answers[l.id]; !answered {
			l.send(clientwire.AppendPing(nil, clientwire.KindPing, clientwire.Numbers))
		}
	}
}

// numbered takes a replica's answer: the number above which it takes updates, 0 if it does not know.
func (c *Client) numbered(from *link, number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.renumbering.open() || from.gone {
		return
	}
	c.renumbering.answers[from.id] = number
	if len(c.renumbering.known()) > 2*c.config().F || len(c.renumbering.answers) == len(c.links) {
		c.renumber()
	} else if until := time.Now().Add(choice.MaxDelay); len(c.renumbering.answers) >= len(c.links)-c.spare() &&
		until.Before(c.renumbering.until) { // the others may never answer
		c.renumbering.until = until
	}
}

// known is the numbers that replicas have said, the highest first.
func (r *renumbering) known() []uint64 {
	var all []uint64
	for _, number := range r.answers {
		if number > 0 {
			all = append(all, number)
		}
	}
	slices.Sort(all)
	slices.Reverse(all)
	return all
}

// renumber goes on where the replicas take updates, and tells whoever submitted those that were refused. Of 2f+1
// answers the (f+1)-th highest is one that f liars can make neither higher nor lower than all correct ones. Without
// so many the numbers go on at the clock, as after a restart. The caller holds c.mu.
func (c *Client) renumber() {
	r := c.renumbering
	c.renumbering = renumbering{}
	defer close(r.done)
	known := r.known()
	if len(known) <= 2*c.config().F {
		c.numbers.Reach(uint64(max(0, time.Now().UnixMicro())))
	} else if len(r.refused) == 0 {
		c.numbers.Reach(known[c.config().F])
	}
	for _, p := range r.refused {
		if len(known) > 2*c.config().F {
			c.numbers.Follow(p.seq, known[c.config().F])
		}
		c.end(p, Result{}, ErrSessionExpired)
	}
}
