package ownclient

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
)

const sessionWindow = 1024

// fullClient returns a client whose session window an import has filled.
func fullClient(ctx context.Context) *Client {
	c := &Client{waiting: map[uint64]*waiter{}}
	c.NumberFrom(time.Now())
	c.window.Store(sessionWindow)
	c.startCalls(ctx, "import", sessionWindow)
	return c
}

// startCalls starts concurrent calls, and counts those that get a number.
func (c *Client) startCalls(ctx context.Context, source string, calls int) *atomic.Int64 {
	numbered := new(atomic.Int64)
	for range calls {
		go func() {
			if _, err := c.enter(ctx, 0, &waiter{source: source}); err == nil {
				numbered.Add(1)
			}
		}()
	}
	synctest.Wait()
	return numbered
}

// freeNumber ends the oldest update. It calls meanwhile before any waiting call can continue.
func (c *Client) freeNumber(meanwhile func()) {
	c.mu.Lock()
	delete(c.waiting, c.oldest)
	c.advance()
	meanwhile()
	c.mu.Unlock()
	synctest.Wait()
}

func TestImportDoesNotTakeEveryNumber(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := fullClient(t.Context())
		for range 10 {
			c.startCalls(t.Context(), "import", 50)
			light := c.startCalls(t.Context(), "light", 1)
			c.startCalls(t.Context(), "import", 50)
			c.freeNumber(func() {})
			c.freeNumber(func() {})
			if light.Load() != 1 || len(c.waiting) != sessionWindow {
				t.Fatalf("the light source has %d of two free numbers, and %d are in use", light.Load(), len(c.waiting))
			}
		}
	})
}

func TestCancelledCallPassesItsNumberOn(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := fullClient(t.Context())
		for range 50 { // the two calls wake up in either order
			ctx, cancel := context.WithCancel(t.Context())
			first, second := c.startCalls(ctx, "first", 1), c.startCalls(t.Context(), "second", 1)
			c.freeNumber(cancel)
			if left := len(c.unnumbered.bySource); first.Load() != 0 || second.Load() != 1 || left != 0 {
				t.Fatalf("the calls have %d and %d numbers; %d sources wait", first.Load(), second.Load(), left)
			}
		}
	})
}

func TestCallsOfOneSourceKeepTheirOrder(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := fullClient(t.Context())
		var calls []*atomic.Int64
		for range 20 {
			calls = append(calls, c.startCalls(t.Context(), "import", 1))
		}
		for i, call := range calls {
			c.freeNumber(func() { // a new call arrives before the waiting one wakes up
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if c.awaitNumber(ctx, "import") == nil {
					t.Errorf("a new call has overtaken call %d", i)
				}
			})
			if call.Load() != 1 {
				t.Fatalf("call %d did not get the free number", i)
			}
		}
	})
}
