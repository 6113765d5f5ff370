package client

import (
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/numbering"
)

// unconnected returns a client whose four links only collect frames, and whose numbers come from the clock. The test
// plays the replicas and the timers.
func unconnected(t *testing.T, window int, edits ...func(*Config)) *Client {
	c := undecided(t, window, edits...)
	c.numbers.Decide(0, len(c.links), numbering.ClusterTime{})
	return c
}

// undecided is like unconnected, before the replicas have said how to number updates.
func undecided(t *testing.T, window int, edits ...func(*Config)) *Client {
	cfg := &Config{F: 1, Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), Window: window, UpdateBytes: 1,
		BufferBytes: 1 << 20, Retry: 2 * time.Second, Timeout: 30 * time.Second}
	for _, edit := range edits {
		edit(cfg)
	}
	cfg.Replicas = make([]Replica, 3*cfg.F+1)
	c := newClient(cfg, time.Now)
	c.life, c.stop = t.Context(), func() {}
	for id := range cfg.Replicas {
		l := newLink(c, Replica{ID: id + 1})
		l.up = true
		c.links = append(c.links, l)
	}
	c.router.Reset(c.routerConfig(), time.Now())
	c.configure()
	return c
}

// defaultRetry configures a client as if the program had not set Retry.
func defaultRetry(cfg *Config) { cfg.adaptive = true }

// copies returns how many times an update has been sent to each replica.
func copies(c *Client, frameBytes int) (all []int) {
	for _, l := range c.links {
		all = append(all, len(l.buf)/frameBytes)
	}
	return all
}

func refuseAsOverloaded(c *Client, p *Pending, replicas ...group.ID) {
	for _, id := range replicas {
		c.refused(c.links[id.Index()], clientwire.Refused{Seq: p.seq, Why: clientwire.Overloaded})
	}
}

// TestLateRefusalEndsInErrOverloaded checks that each replica gets an update once, and that the update fails with
// ErrOverloaded, if the first refusal arrives after the retry interval.
func TestLateRefusalEndsInErrOverloaded(t *testing.T) {
	t.Parallel()
	c := unconnected(t, 8)
	p, err := c.SubmitAsync(t.Context(), nil, FailFast())
	if err != nil {
		t.Fatal(err)
	}
	frameBytes := len(p.frame)
	c.review(p.route.RetryAt())
	refuseAsOverloaded(c, p, 1, 2, 3, 4)
	if got := copies(c, frameBytes); !slices.Equal(got, []int{1, 1, 1, 1}) || !errors.Is(p.err, ErrOverloaded) {
		t.Errorf("the replicas got %v copies, and the outcome is %v", got, p.err)
	}
}

// TestRefusalsDoNotPostponeTheRetry checks that an update is sent again well before its timeout when one replica is
// silent and the others refuse it.
func TestRefusalsDoNotPostponeTheRetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		p, err := c.SubmitAsync(t.Context(), nil, FailFast())
		if err != nil {
			t.Fatal(err)
		}
		refuseAsOverloaded(c, p, 1, 2, 3)
		if wait := time.Until(p.route.RetryAt()); wait != 2*c.config().Retry {
			t.Errorf("the next attempt is after %v", wait)
		}
	})
}

// TestWaitForTheWindowEnds checks that calls that wait for the session window proceed one by one as it opens, and that
// the rest fail at Config.Timeout without having sent anything.
func TestWaitForTheWindowEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const calls = 10
		c, began := unconnected(t, 1), time.Now()
		entered, failed := make(chan *Pending, calls), make(chan error, calls)
		for range calls {
			go func() {
				if p, err := c.SubmitAsync(t.Context(), nil, FailFast()); err != nil {
					failed <- err
				} else {
					entered <- p
				}
			}()
		}
		for range 3 {
			if synctest.Wait(); len(entered) != 1 {
				t.Fatalf("%d updates are in a window of 1", len(entered))
			}
			refuseAsOverloaded(c, <-entered, 1, 2, 3, 4)
		}
		for range calls - 4 {
			if err := <-failed; !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
				t.Fatal(err)
			}
		}
		if waited := time.Since(began); waited != c.config().Timeout || len(entered) != 1 {
			t.Errorf("the calls failed after %v, and %d more were sent", waited, len(entered))
		}
	})
}

// TestResumeIsNeverOverloaded checks that refusals of a resumed update do not end it with ErrOverloaded, which would
// tell the program to submit an update again that a replica may still execute.
func TestResumeIsNeverOverloaded(t *testing.T) {
	t.Parallel()
	c := unconnected(t, 8)
	first, err := c.SubmitAsync(t.Context(), nil, FailFast()) // r1 accepts it
	if err != nil {
		t.Fatal(err)
	}
	c.resolve(first, &OutcomeUnknownError{first.seq, context.DeadlineExceeded})
	resumed, err := c.Resume(t.Context(), first.seq, nil)
	if err != nil {
		t.Fatal(err)
	}
	refuseAsOverloaded(c, resumed, 1, 2, 3, 4)
	c.review(resumed.expires)
	if !errors.Is(resumed.err, ErrOutcomeUnknown) || errors.Is(resumed.err, ErrOverloaded) {
		t.Errorf("r1 has the first copy, and the outcome is %v", resumed.err)
	}
}

// TestSmallUpdateBehindLargeOne checks that an update that waits for buffer space does not hold up one that fits.
func TestSmallUpdateBehindLargeOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 2)
		c.config().UpdateBytes, c.config().BufferBytes = 10, 10
		entered := make(chan *Pending, 4)
		for _, size := range []int{5, 5, 10, 1} {
			go func() {
				p, _ := c.SubmitAsync(t.Context(), make([]byte, size), FailFast())
				entered <- p
			}()
			synctest.Wait()
		}
		refuseAsOverloaded(c, <-entered, 1, 2, 3, 4)
		if synctest.Wait(); len(entered) != 2 {
			t.Error("an update of 1 byte waits although 5 bytes are free")
		}
	})
}

// succeed gives p the replies of f+1 replicas.
func succeed(c *Client, p *Pending) {
	for _, l := range c.links[2:] {
		c.reply(l, &clientwire.Reply{Seq: p.seq}, [32]byte{})
	}
}

// submitAll submits updates until the client refuses one or count are pending, and returns the pending ones.
func submitAll(t *testing.T, c *Client, count int) (accepted []*Pending) {
	t.Helper()
	for len(c.open) < count {
		p, err := c.SubmitAsync(t.Context(), nil, FailFast())
		if err != nil {
			t.Fatal(err)
		}
		if began := time.Now(); p.Seq() == 0 {
			if _, err := p.Result(); !errors.Is(err, ErrOverloaded) || time.Since(began) != c.config().Retry/shedShare {
				t.Fatalf("an update over the limit ends after %v with %v", time.Since(began), err)
			}
			break
		}
		accepted = append(accepted, p)
	}
	return accepted
}

// TestThrottle checks that a client limits its pending updates only after every replica has refused one, that only
// refusals by f+2 replicas lower the limit, and that only prompt updates raise it.
func TestThrottle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 100)
		check := func(after string, want int) {
			t.Helper()
			if submitAll(t, c, 20); len(c.open) != want {
				t.Fatalf("after %s, %d updates are pending, want %d", after, len(c.open), want)
			}
		}
		p := submitAll(t, c, 10)
		refuseAsOverloaded(c, p[0], 1, 2, 3)
		check("three of four refusals", 20)
		for c.queue.last != p[9] {
			succeed(c, c.queue.last)
		}
		refuseAsOverloaded(c, p[0], 4)
		check("four refusals", 9)
		refuseAsOverloaded(c, p[1], 1, 2)
		succeed(c, p[1])
		check("a success despite f+1 refusals", 10)
		c.resolve(p[2], context.Canceled)
		check("a cancellation", 11)
		refuseAsOverloaded(c, p[3], 1, 2, 3)
		succeed(c, p[3])
		for range shedShare / 4 { // after a quarter of Retry, an update is no longer prompt
			check("a success after f+2 refusals", 10)
		}
		succeed(c, p[4])
		check("a slow success", 10)
	})
}

// TestThrottleEndsGradually checks that, without refusals, the limit rises in each period in which the program exceeds
// it, slowly at first, and ends after a period in which the program does not. Ending it under a lasting overload would
// flood the replicas again and again.
func TestThrottleEndsGradually(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 1000)
		refuseAsOverloaded(c, submitAll(t, c, 9)[0], 1, 2, 3, 4)
		for _, want := range []int{8, 11, 14, 18, 23, 46} {
			for range shedShare { // each shed update takes this share of a period
				if submitAll(t, c, 99); len(c.open) != want {
					t.Fatalf("%d updates are pending, want %d", len(c.open), want)
				}
			}
		}
		<-time.After(c.config().Retry) // virtual time
		if submitAll(t, c, 500); len(c.open) != 500 {
			t.Errorf("after a period below the limit, only %d updates may be pending", len(c.open))
		}
	})
}

// TestThrottleBlocksAndSparesUrgentUpdates checks that a throttled client still sends urgent updates, and still slows
// down a program that never waits for results.
func TestThrottleBlocksAndSparesUrgentUpdates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, began := unconnected(t, 100), time.Now()
		refuseAsOverloaded(c, submitAll(t, c, 2)[0], 1, 2, 3, 4)
		if p, err := c.SubmitAsync(t.Context(), nil, Urgent()); err != nil || p.route.Asked().Len() != c.enough() {
			t.Fatalf("an urgent update was not sent: %v", err)
		}
		var last *Pending
		for range maxShedding + 1 {
			last, _ = c.SubmitAsync(t.Context(), nil, FailFast())
		}
		waited := time.Since(began)
		if _, err := last.Result(); !errors.Is(err, ErrOverloaded) || waited != c.config().Retry/shedShare {
			t.Errorf("the calls took %v, and the last update ended with %v", waited, err)
		}
	})
}

// TestShedUpdateStopsWaiting checks that the wait behind maxShedding updates ends like any other wait of SubmitAsync.
func TestShedUpdateStopsWaiting(t *testing.T) {
	t.Parallel()
	for _, want := range []error{context.Canceled, context.DeadlineExceeded, ErrClosed} {
		synctest.Test(t, func(t *testing.T) {
			c := unconnected(t, 100)
			c.life, c.stop = context.WithCancel(t.Context())
			refuseAsOverloaded(c, submitAll(t, c, 2)[0], 1, 2, 3, 4)
			for len(c.shedding) < maxShedding {
				_, _ = c.SubmitAsync(t.Context(), nil, FailFast())
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			switch want {
			case context.Canceled:
				time.AfterFunc(time.Millisecond, cancel)
			case context.DeadlineExceeded:
				c.config().Timeout = time.Millisecond
			default:
				time.AfterFunc(time.Millisecond, func() { c.Close() })
			}
			if _, err := c.SubmitAsync(ctx, nil, FailFast()); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}
