package ownclient

import (
	"errors"
	"maps"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
)

// The replica's own updates go from one epoch to the next: those without a result are handed in again, under the same
// numbers, so that each takes effect once.

// update is one with a number, signed if clients sign.
func (c *Client) update(seq uint64, payload []byte) wire.Update {
	u := wire.Update{Client: c.id, Seq: seq, Payload: payload}
	if scheme := *c.scheme.Load(); scheme != nil {
		sign.SignUpdate(scheme, *c.key.Load(), c.currentNode().Keyring().Cluster(), &u)
	}
	return u
}

// hand hands an update in. Between two epochs it waits, and Move does it.
func (c *Client) hand(w *waiter) error {
	u := c.update(w.seq, w.payload)
	for {
		n := c.currentNode()
		err := c.enqueue(n, w, u)
		if !errors.Is(err, node.ErrClosed) {
			return err
		}
		c.mu.Lock()
		moving, moved := c.moving, c.currentNode() != n
		c.mu.Unlock()
		if moving {
			return nil
		}
		if !moved {
			return err
		}
	}
}

// Post submits an update that has no result: host.Filler or host.CheckpointRequest. It does not wait.
func (c *Client) Post(payload string) {
	c.mu.Lock()
	seq := c.numbers.Give()
	c.mu.Unlock()
	w := &waiter{seq: seq, payload: []byte(payload), internal: true}
	_ = c.hand(w) // another one follows if it is refused
}

// queue submits an update for the first time. Once it has succeeded, Move is responsible for the update.
func (c *Client) queue(w *waiter) error {
	c.resubmitting.RLock()
	defer c.resubmitting.RUnlock()
	if c.draining.Load() {
		return node.ErrClosed
	}
	err := c.hand(w)
	w.queued.Store(err == nil)
	return err
}

// Pause says that the epoch has ended.
func (c *Client) Pause() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moving = true
}

// Move continues in the next epoch. It resubmits the updates without a result in their order, before any new one.
func (c *Client) Move(n Node, scheme sign.Scheme, cfg config.Config) {
	var outcomes []func() // reported without the lock, because a caller's callback may submit
	c.resubmitting.Lock()
	open := c.switchNode(n, scheme, cfg)
	for _, seq := range slices.Sorted(maps.Keys(open)) {
		if r, known := n.Replies().Get(reply.Key{Client: c.id, Seq: seq}); known {
			outcomes = append(outcomes, func() { c.resolve(r) })
		} else if err := c.hand(open[seq]); err != nil {
			outcomes = append(outcomes, func() { c.abandon(seq, err) })
		}
	}
	c.resubmitting.Unlock()
	for _, report := range outcomes {
		report()
	}
}

// switchNode adopts the next epoch's node and settings, and returns the updates to resubmit, by sequence number.
func (c *Client) switchNode(n Node, scheme sign.Scheme, cfg config.Config) map[uint64]*waiter {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.node.Store(&n)
	c.window.Store(uint64(cfg.Cluster.Limits.SessionWindow))
	c.scheme.Store(&scheme)
	c.key.Store(&cfg.Key)
	c.moving = false
	open := map[uint64]*waiter{}
	for seq, w := range c.waiting {
		if w.queued.Load() {
			w.again = true // the ended epoch may have executed it
			open[seq] = w
		}
	}
	c.wakeFirst()
	return open
}
