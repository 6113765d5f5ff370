package ownclient

import (
	"errors"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
)

// The replica's own updates go from one epoch to the next: those without a result are handed in again, under the same
// numbers, so that each takes effect once.

// update is one with a number, signed if clients sign.
func (c *Client) update(seq uint64, payload []byte) wire.Update {
	u := wire.Update{Client: c.id, Seq: seq, Payload: payload}
	if scheme := *c.scheme.Load(); scheme != nil {
		sign.SignUpdate(scheme, *c.key.Load(), c.node.Load().Keyring().Cluster(), &u)
	}
	return u
}

// hand hands an update in. Between two epochs it waits, and Move does it.
func (c *Client) hand(u wire.Update) error {
	for {
		n := c.node.Load()
		err := n.Submit(u)
		if !errors.Is(err, node.ErrClosed) {
			return err
		}
		c.mu.Lock()
		moving, moved := c.moving, c.node.Load() != n
		c.mu.Unlock()
		if moving {
			return nil
		}
		if !moved {
			return err
		}
	}
}

// Fill submits an update that only helps an epoch to end. It does not wait.
func (c *Client) Fill() { c.post(host.Filler) }

// RequestCheckpoint submits an update that makes a checkpoint due. It does not wait.
func (c *Client) RequestCheckpoint() { c.post(host.CheckpointRequest) }

// post submits an update that has no result.
func (c *Client) post(payload string) {
	c.mu.Lock()
	seq := c.numbers.Give()
	c.mu.Unlock()
	_ = c.hand(c.update(seq, []byte(payload))) // another one follows if it is refused
}

// noted says that whoever wants to know the number of an update does.
func (c *Client) noted(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.waiting[seq]; w != nil {
		w.noted = true
	}
}

// Pause says that the epoch has ended.
func (c *Client) Pause() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moving = true
}

// Move goes on in the next epoch.
func (c *Client) Move(n *node.Node, scheme sign.Scheme, cfg config.Config) {
	c.mu.Lock()
	c.node.Store(n)
	c.window.Store(uint64(cfg.Cluster.Limits.SessionWindow))
	c.scheme.Store(&scheme)
	c.key.Store(&cfg.Key)
	c.moving = false
	var open []uint64
	for seq := range c.waiting {
		open = append(open, seq)
	}
	c.letIn()
	c.mu.Unlock()
	slices.Sort(open)
	for _, seq := range open {
		c.resume(n, seq)
	}
}

// resume hands in again what has no result.
func (c *Client) resume(n *node.Node, seq uint64) {
	if r, known := n.Replies().Get(reply.Key{Client: c.id, Seq: seq}); known {
		c.resolve(r)
		return
	}
	c.mu.Lock()
	w := c.waiting[seq]
	ready := w != nil && w.noted
	if ready {
		w.again = true // the epoch before may have executed it, and nobody here knows with which result
	}
	c.mu.Unlock()
	if !ready { // it has its result, or whoever submits it is about to hand it in
		return
	}
	if err := c.hand(c.update(seq, w.payload)); err != nil {
		c.finish(seq, Result{}, &OutcomeUnknown{seq, err})
	}
}
