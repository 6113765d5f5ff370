package gateway

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/choice"
)

// defaultPatience exceeds the longest pause of a leader that stays within its allowance, during which a full admission
// window cannot open. It is a quarter of a client's retry interval.
const defaultPatience = 500 * time.Millisecond

// patience returns the effective Patience.
func (c *Config) patience() time.Duration { return cmp.Or(c.Patience, c.stretch(defaultPatience)) }

func (c *Config) stretch(timer time.Duration) time.Duration {
	if c.RoundTrip == nil {
		return timer
	}
	return choice.Stretch(timer, c.RoundTrip())
}

// caller is a session as the admission queue sees it.
type caller struct{ *session }

// enqueue passes a batch, for which the lane has space, to the admission queue; false if that is closed.
func (s *session) enqueue(batch wire.Batch) bool {
	return s.g.backend.Admission().Push(&admission.Entry{Batch: batch, Caller: caller{s}, Signed: s.g.cfg.SignedUpdates,
		Executed: int(s.lane.executed.Swap(0))})
}

// withdraw refuses this gateway's waiting batches.
func (g *Gateway) withdraw() {
	g.backend.Admission().Withdraw(func(e *admission.Entry) bool {
		c, ok := e.Caller.(caller)
		return ok && c.g == g
	})
}

// Waits implements admission.Caller. A client that retries does its waiting itself, because it knows its deadline.
func (c caller) Waits(waited time.Duration) bool {
	return waited < c.g.cfg.patience()
}

// Check implements admission.Caller. A batch that another replica has introduced meanwhile is only answered.
func (c caller) Check(batch wire.Batch) bool {
	switch {
	case !slices.ContainsFunc(batch, func(u wire.Update) bool { return !c.g.known(&u) }):
		c.release(batch, true)
		for i := range batch {
			c.repeat(batch, i)
		}
	case c.g.cfg.SignedUpdates && !c.g.cfg.Verify(batch):
		c.reject(batch, ErrUnsigned)
	default:
		return true
	}
	return false
}

// Submit implements admission.Caller.
func (c caller) Submit(batch wire.Batch) admission.Verdict {
	switch err := c.g.backend.Submit(batch); {
	case errors.Is(err, ErrOverloaded):
		return admission.Later
	case err != nil:
		c.reject(batch, err)
		return admission.Rejected
	}
	c.release(batch, true)
	c.g.stats.submitted.Add(uint64(len(batch)))
	return admission.Accepted
}

// Refuse implements admission.Caller.
func (c caller) Refuse(batch wire.Batch, why admission.Reason) {
	if why == admission.Closing {
		c.reject(batch, ErrClosed)
	} else {
		c.reject(batch, ErrOverloaded)
	}
}

func (c caller) release(batch wire.Batch, admitted bool) {
	c.lane.release(laneCost(len(batch), batch.PayloadBytes()), admitted)
}

// reject tells the client why a batch is not submitted.
func (c caller) reject(batch wire.Batch, err error) {
	c.release(batch, false)
	why := clientwire.Closing
	switch {
	case errors.Is(err, ErrOverloaded):
		why = clientwire.Overloaded
	case errors.Is(err, ErrOversized):
		why = clientwire.Oversized
	case errors.Is(err, ErrUnsigned):
		why = clientwire.BadSignature
		c.chargeForgery(batch)
	case !errors.Is(err, ErrClosed):
		c.g.log.Warn("the replica refused a client's update", cause(err))
	}
	c.refuseBatch(batch, why)
}
