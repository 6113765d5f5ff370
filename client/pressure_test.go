package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/sys/choice"
)

func TestOverloadPostponesCopies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		c.config().adaptive = true
		submit := func(when string, periods time.Duration) *Pending {
			p, _ := c.SubmitAsync(t.Context(), nil)
			if wait := time.Until(p.retry); wait != periods*c.config().Retry || c.mayCopy(p) != (periods == 1) {
				t.Errorf("%s: retry after %v, early copy %v", when, wait, c.mayCopy(p))
			}
			return p
		}
		refuseAsOverloaded(c, submit("at first", 1), 1)
		refuseAsOverloaded(c, submit("after a refusal by one replica", 1), 2)
		submit("after refusals by f+1", 2)
		<-time.After(pressurePeriods * c.config().Retry)
		submit("later", 1)
	})
}

// Both the refused and the delayed call name the overload, for which the proxy answers 503.
func TestResumeIsThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		c.numbering, c.config().Timeout = byBlocks, time.Second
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

func TestOverloadLimitsBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		c.noteOverloaded(1)
		initial := c.batchLimit()
		c.noteOverloaded(2)
		slow := c.batchLimit()
		for range 1600 {
			c.noteResult(&Pending{began: time.Now()})
		}
		if fast := c.batchLimit(); initial != 32 || slow != 4 || fast != 100 {
			t.Errorf("the limits are %d, %d and %d", initial, slow, fast)
		}
		if c.pressure.until = (time.Time{}); c.batchLimit() != 1600 {
			t.Errorf("without an overload, the limit after 1600 results is %d", c.batchLimit())
		}
	})
}

func TestImpatientCallsDoNotStarveAPatientOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, now := unconnected(t, 1), time.Now()
		patient := &Pending{called: now.Add(-2 * time.Second), deadline: now.Add(time.Hour)}
		impatient := &Pending{called: now, deadline: now.Add(time.Second)}
		c.line.calls.PushBack(waitingCall{patient, make(chan struct{})})
		c.line.calls.PushBack(waitingCall{impatient, make(chan struct{})})
		c.line.missed = now
		if c.passTurn(); c.line.calls.Front().Value.(waitingCall).Pending == patient {
			t.Error("the patient call still waits")
		}
	})
}

func TestOverflowOfAQueueDoesNotMoveTheClient(t *testing.T) {
	t.Parallel()
	for _, s := range []struct {
		trials bool
		share  time.Duration // the refusal arrives after this fraction of Config.Retry
		want   timing
	}{{true, 3, timed}, {false, 3, missed}, {true, 100, missed}, {true, 1, missed}} {
		synctest.Test(t, func(t *testing.T) {
			c := unconnected(t, 8)
			c.config().adaptive = s.trials
			c.router.Done(choice.Attempt{}, c.config().Retry/2)
			p, _ := c.SubmitAsync(t.Context(), nil)
			<-time.After(c.config().Retry / s.share)
			if refuseAsOverloaded(c, p, 1); p.timing != s.want {
				t.Errorf("%+v: the timing is %d", s, p.timing)
			}
		})
	}
}
