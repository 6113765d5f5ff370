package ownclient

import (
	"context"
	"fmt"
	"slices"
)

// awaitNumber waits until the session window has a number for a source, or the client has ended. The caller holds mu,
// which is released meanwhile.
//
// All sources share the window, and wait here before they reach the fair queue. One waiting call of each source
// therefore claims one of the next free numbers. Otherwise an import could take every number as it becomes free.
func (c *Client) awaitNumber(ctx context.Context, source any) error {
	claimed := false
	defer func() {
		if claimed {
			c.dropClaim(source)
		}
	}()
	for {
		ahead, position := len(c.claims), slices.Index(c.claims, source)
		if claimed {
			ahead = position
		}
		if c.ended != nil || c.hasNumber(ahead) {
			return nil
		}
		if position < 0 {
			c.claims, claimed = append(c.claims, source), true
		}
		if c.room == nil {
			c.room = make(chan struct{})
		}
		room := c.room
		c.mu.Unlock()
		select {
		case <-room:
		case <-ctx.Done():
		}
		c.mu.Lock()
		if ctx.Err() != nil {
			if claimed && c.hasNumber(0) { // another call can use the claimed number
				c.letIn()
			}
			return fmt.Errorf("the update has not been accepted: %d updates are in flight, which is the limit of a "+
				"session: %w", c.window.Load(), ctx.Err())
		}
	}
}

// hasNumber reports whether the window has a free number beyond so many claimed ones.
func (c *Client) hasNumber(claimed int) bool {
	return c.numbers.Last()+1+uint64(claimed) < c.oldest+c.window.Load()
}

func (c *Client) dropClaim(source any) {
	i := slices.Index(c.claims, source)
	c.claims = slices.Delete(c.claims, i, i+1)
}
