package client

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/rpc/limiter"
)

// startCall calls SubmitAsync on another goroutine. The channel receives the update once it is pending.
func startCall(t *testing.T, c *Client, size int, opts ...Option) <-chan *Pending {
	entered := make(chan *Pending, 1)
	go func() {
		p, _ := c.SubmitAsync(t.Context(), make([]byte, size), opts...)
		entered <- p
	}()
	synctest.Wait()
	return entered
}

// A caller that has its result calls again before the waiting call has woken up.
func TestNewCallWaitsBehindTheLine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 1)
		last := <-startCall(t, c, 1)
		for range 20 {
			waiting, want := startCall(t, c, 1), last.seq+2
			go func() {
				if p := <-waiting; p != nil {
					succeed(c, p)
				}
			}()
			succeed(c, last)
			var err error
			last, err = c.SubmitAsync(t.Context(), nil)
			if err != nil || last.seq != want {
				t.Fatalf("the new call did not follow the waiting one; error: %v", err)
			}
		}
	})
}

// Small updates overlap, so that the buffer never has space for a large one by itself.
func TestLargeUpdateIsNotOvertakenForever(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8, func(cfg *Config) { cfg.UpdateBytes, cfg.BufferBytes = 10, 10 })
		small, large := startCall(t, c, 1), startCall(t, c, 10)
		for overtakes := range 257 {
			if len(large) > 0 {
				t.Fatalf("the large update held up the small ones after %d", overtakes)
			}
			previous := <-small
			small = startCall(t, c, 1)
			succeed(c, previous)
			synctest.Wait()
		}
		if len(large) == 0 {
			t.Fatal("more than 256 updates have overtaken the large one")
		}
		succeed(c, <-large)
		if <-small == nil {
			t.Error("the update that yielded has failed")
		}
	})
}

// Calls that never yield take the space of each update that ends.
func TestLargeUpdateIsNotStarvedByCallsThatDoNotYield(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]Option{"Urgent": Urgent(), "FailFast": FailFast()} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := unconnected(t, 1024, func(cfg *Config) { cfg.UpdateBytes, cfg.BufferBytes = 4, 64 })
				var small []<-chan *Pending
				for range 64 {
					small = append(small, startCall(t, c, 1, option))
				}
				large := startCall(t, c, 4)
				for ended := 0; len(large) == 0; ended++ {
					if ended > limiter.MaxOvertakes+4 {
						t.Fatalf("the large update still waits after %d others", ended)
					}
					succeed(c, <-small[0])
					small = append(small[1:], startCall(t, c, 1, option))
				}
			})
		})
	}
}

func TestFailFastDoesNotWaitForALargeUpdate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 1024, func(cfg *Config) { cfg.UpdateBytes, cfg.BufferBytes = 10, 15 })
		startCall(t, c, 10)
		startCall(t, c, 10)
		began := time.Now()
		for i := range 300 {
			startCall(t, c, 0)
			p, err := c.SubmitAsync(t.Context(), []byte{1}, FailFast())
			if err != nil || time.Since(began) > 0 {
				t.Fatalf("call %d returned after %v: %v", i, time.Since(began), err)
			}
			succeed(c, p)
		}
	})
}

// A FailFast call joins the line at a full window, behind a call that yields to a large update. Then the window opens.
func TestFailFastDoesNotWaitForAYieldingLine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 300, func(cfg *Config) { cfg.UpdateBytes, cfg.BufferBytes = 10, 15 })
		var early []*Pending
		for range 100 {
			early = append(early, <-startCall(t, c, 0))
		}
		startCall(t, c, 10)
		large := startCall(t, c, 10)
		for i := range limiter.MaxOvertakes {
			if i >= 199 { // the window is full
				succeed(c, early[0])
				early = early[1:]
			}
			<-startCall(t, c, 0)
		}
		yielding, failFast := startCall(t, c, 0), startCall(t, c, 1, FailFast())
		if len(failFast) > 0 {
			t.Fatal("the window is not full")
		}
		succeed(c, early[0])
		synctest.Wait()
		if len(failFast) != 1 || len(yielding)+len(large) != 0 {
			t.Errorf("entered: %d FailFast calls and %d others, want 1 and 0", len(failFast), len(yielding)+len(large))
		}
	})
}

// countedContext counts how often waiting calls wake up, because they check their context each time.
type countedContext struct {
	context.Context
	checks *atomic.Int64
}

func (c countedContext) Err() error {
	c.checks.Add(1)
	return c.Context.Err()
}

// Callers in a loop outnumber the capacity, and one large update gets priority. Meanwhile, an update must not wake
// them all. Without a priority, all calls that lack buffer space compete, so those steps are not counted.
func TestPriorityWakesFewCalls(t *testing.T) {
	t.Parallel()
	const callers, updates, most = 500, 1000, 20
	for name, window := range map[string]int{"full window": 64, "full buffer": 1024} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := unconnected(t, window, func(cfg *Config) { cfg.UpdateBytes, cfg.BufferBytes = 100, 100 })
				base, cancel := context.WithTimeout(t.Context(), time.Hour) // the client wraps a context without one
				ctx, entered := countedContext{base, new(atomic.Int64)}, make(chan *Pending, callers)
				var all sync.WaitGroup
				for i := range callers {
					all.Go(func() {
						size := 1
						if i == callers-1 {
							size = 100
						}
						for ; ; size = 1 {
							p, err := c.SubmitAsync(ctx, make([]byte, size))
							if err != nil {
								return
							}
							entered <- p
							_, _ = p.Result()
						}
					})
					synctest.Wait()
				}
				var steps, wakeUps int64
				for range updates {
					before, yielded := ctx.checks.Load(), c.limiter.MustYield(nil)
					succeed(c, <-entered)
					if synctest.Wait(); yielded && c.limiter.MustYield(nil) {
						steps, wakeUps = steps+1, wakeUps+ctx.checks.Load()-before
					}
				}
				if steps == 0 || wakeUps > most*steps {
					t.Errorf("%d wake-ups in %d updates, want at most %d for each", wakeUps, steps, most)
				}
				cancel()
				for synctest.Wait(); len(entered) > 0; synctest.Wait() {
					succeed(c, <-entered)
				}
				all.Wait()
			})
		})
	}
}

func TestStuckQueryHoldsOthersBackOnlyBriefly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var rs readings
		rs.noteDeferred(false, true, false)
		for _, x := range []struct{ timeout, want time.Duration }{
			{2 * time.Second, time.Second / 2}, {time.Hour, 3 * time.Second / 2}, {time.Hour, 0},
		} {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), x.timeout)
			err := rs.awaitDeferred(ctx, 2*time.Second)
			cancel()
			if took := time.Since(began); took != x.want || err != nil {
				t.Errorf("with a timeout of %v, the query waited for %v, want %v: %v", x.timeout, took, x.want, err)
			}
		}
	})
}
