package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/rpc/numbering"
	"github.com/primebft/prime/internal/rpc/outcome"
)

func TestOverloadPostponesCopies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8, defaultRetry)
		submit := func(when string, periods time.Duration) *Pending {
			p, _ := c.SubmitAsync(t.Context(), nil)
			wait := time.Until(p.route.RetryAt())
			elapse(c, 400*time.Millisecond)
			if copied := p.route.Asked().Len() > 1; wait != periods*c.config().Retry || copied != (periods == 1) {
				t.Errorf("%s: retry after %v, early copy %v", when, wait, copied)
			}
			return p
		}
		refuseAsOverloaded(c, submit("at first", 1), 1)
		refuseAsOverloaded(c, submit("after a refusal by one replica", 1), 2)
		submit("after refusals by f+1", 2)
		<-time.After(3 * c.config().Retry)
		submit("later", 1)
	})
}

// Both the refused and the delayed call name the overload, for which the proxy answers 503.
func TestResumeIsThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		c.config().Timeout = time.Second
		c.numbers.Decide(4, 0, numbering.ClusterTime{})
		refused, err := c.Resume(t.Context(), 5, nil)
		if err != nil {
			t.Fatal(err)
		}
		refuseAsOverloaded(c, refused, 1, 2, 3, 4)
		_, delayed := c.Resume(t.Context(), 6, nil)
		c.review(refused.expires)
		for _, err := range []error{refused.err, delayed} {
			if !errors.Is(err, outcome.ErrCongested) || !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrOverloaded) {
				t.Error(err)
			}
		}
	})
}

func TestNewestCallGoesFirstOnlyAfterATimeout(t *testing.T) {
	t.Parallel()
	for wait, want := range map[time.Duration]int{0: 2, time.Second: 3} {
		synctest.Test(t, func(t *testing.T) {
			c, entered := unconnected(t, 1), make(chan *Pending, 5)
			c.config().UpdateBytes = 10
			for size, timeout := range []time.Duration{time.Hour, time.Hour, time.Hour, time.Hour, time.Millisecond} {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				go func() {
					if p, err := c.SubmitAsync(ctx, make([]byte, size)); err == nil {
						entered <- p
					}
				}()
				synctest.Wait()
			}
			<-time.After(wait)
			succeed(c, <-entered)
			succeed(c, <-entered) // it has had the turn all along
			if p := <-entered; p.size != want {
				t.Errorf("after %v, call %d is next, want %d", wait, p.size, want)
			}
		})
	}
}
