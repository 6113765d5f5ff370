package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/choice"
)

// numbering is where the numbers of new updates come from.
type numbering uint8

const (
	byClock   numbering = iota // Client.numbers; f+1 replicas execute no claims
	undecided                  // too few replicas have said whether they do
	byBlocks                   // Client.blocks; this is final
)

// hasNumber reports whether takeNumber may be called, and otherwise asks for a block. The caller holds c.mu.
func (c *Client) hasNumber() bool {
	if c.numbering == byBlocks && c.blocks.left() == 0 {
		signal(c.blocks.wanted)
		return false
	}
	return c.numbering != undecided
}

// takeNumber returns the number of a new update. The caller holds c.mu.
func (c *Client) takeNumber() uint64 {
	if c.numbering == byBlocks {
		return c.blocks.take()
	}
	for c.open[c.numbers.Give()] != nil { // the sequence has moved back
	}
	return c.numbers.Last()
}

// prepareNumbers waits for a limited time until the client has a number. The next update reports any failure.
func (c *Client) prepareNumbers(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = c.await(ctx, c.hasNumber)
}

// Reserve returns a sequence number that no other call gets, in this process or in another with the same key. It
// submits nothing: pass the number and a payload to [Client.Resume], in any such process and as often as needed.
//
// Use the number at once. After a few seconds, it can expire if its key has claimed 4,096 further blocks of numbers
// (with the default limits.sessions and four replicas).
//
// Before rules = 8, the error matches [errors.ErrUnsupported].
func (c *Client) Reserve(ctx context.Context) (uint64, error) {
	if expires := c.timeout(ctx); !expires.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, expires)
		defer cancel()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropOldBlocks() // Resume cannot replace an expired number, as Submit does
	switch err := c.await(ctx, func() bool { return c.hasNumber() && c.backlog.count == 0 }); {
	case errors.Is(err, context.DeadlineExceeded) && !c.hasNumber():
		return 0, fmt.Errorf("%w: %w", err, errNoNumbers)
	case err != nil:
		return 0, err
	case c.numbering != byBlocks:
		return 0, fmt.Errorf("client: cannot reserve a number: %w; run prime change rules=8", errors.ErrUnsupported)
	}
	return c.takeNumber(), nil
}

// dropOldBlocks drops the numbers that other processes with the key may have made expire. The caller holds c.mu.
func (c *Client) dropOldBlocks() {
	if now, _ := c.reportedTimes(); c.blocks.newest+recent < now {
		c.blocks.drop()
	}
}

// repeats reports whether p is a retry for certain. With blocks, Resume may also be the first use of a number.
func (c *Client) repeats(p *Pending) bool { return p.again && c.numbering != byBlocks }

// resumeNumber checks the number of a resumed update, and keeps new updates from getting it. The caller holds c.mu.
func (c *Client) resumeNumber(seq uint64) error {
	last := c.numbers.Last()
	unused := seq > last && (c.gave || seq > last+clientwire.Ahead)
	if c.numbering != byClock {
		now, latest := c.reportedTimes()
		unused = c.blocks.has(seq) || now != 0 && seq > max(latest, c.blocks.newest)+clientwire.Ahead
	}
	switch {
	case c.open[seq] != nil:
		return fmt.Errorf("client: update %d is already in flight", seq)
	case unused:
		return fmt.Errorf("client: update %d was not submitted before", seq)
	}
	c.numbers.Reach(seq) // of an earlier start, by a clock that was ahead of this one's
	return nil
}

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
//
// With rules = 8, clocks do not matter. Renumber then claims new numbers unless the client has recent ones, and waits
// for that at most five times Config.Retry.
func (c *Client) Renumber(ctx context.Context) error {
	c.mu.Lock()
	claims := c.numbering == byBlocks
	c.dropOldBlocks()
	c.mu.Unlock()
	if !claims {
		return c.awaitNumbers(ctx)
	}
	switch c.prepareNumbers(ctx, 5*c.retryInterval()); {
	case c.life.Err() != nil:
		return ErrClosed
	case ctx.Err() != nil:
		return fmt.Errorf("client: asking for sequence numbers: %w", ctx.Err())
	}
	return nil
}

// awaitNumbers asks the replicas which numbers they accept, and waits for their answers.
func (c *Client) awaitNumbers(ctx context.Context) error {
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
		until: time.Now().Add(5 * c.retryInterval())} // a replica that can answer takes a second
	c.askNumbers()
}

// replaceNumbers ends an update whose number the replicas refuse, so that the next one gets a valid number. The
// caller holds c.mu.
func (c *Client) replaceNumbers(p *Pending) {
	if c.numbering == byBlocks {
		c.blocks.dropWith(p.seq)
		c.end(p, Result{}, c.failure(p))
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
		c.numbers.Reach(uint64(max(0, c.clock().UnixMicro())))
	} else if len(r.refused) == 0 {
		c.numbers.Reach(known[c.config().F])
		c.blocks.accepted = known[c.config().F]
	}
	for _, p := range r.refused {
		if len(known) > 2*c.config().F {
			c.numbers.Follow(p.seq, known[c.config().F])
		}
		c.end(p, Result{}, c.failure(p))
	}
}
