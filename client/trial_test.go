package client

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// staysHome sends bursts of four updates. Home completes one per step, and another replica needs one fixed time for a
// copy. It reports whether the client has always stayed at home.
func staysHome(t *testing.T, size int, step time.Duration) bool {
	const single = 20 * time.Millisecond
	c := distant(t, 1, time.Millisecond)
	c.config().UpdateBytes, c.config().BufferBytes = size, 16<<20 // nothing empties the links' buffers
	for range 2 {
		callTaking(t, c, step*5/2) // the mean of a burst
	}
	for range 20 {
		var burst []*Pending
		due := map[*Pending]time.Time{}
		for i := range time.Duration(4) {
			p, err := c.SubmitAsync(t.Context(), make([]byte, size))
			if err != nil {
				t.Fatal(err)
			}
			burst, due[p] = append(burst, p), time.Now().Add((i+1)*step)
		}
		for len(burst) > 0 {
			now := <-time.After(time.Millisecond)
			c.review(now)
			burst = slices.DeleteFunc(burst, func(p *Pending) bool {
				if p.route.Asked().Len() > 1 && due[p].Sub(now) > single {
					due[p] = now.Add(single)
				}
				if now.Before(due[p]) {
					return false
				}
				succeed(c, p)
				return true
			})
		}
		if c.router.Current(time.Now()) != 0 {
			return false
		}
	}
	return true
}

func TestOwnQueueDoesNotMoveAClient(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		size  int
		step  time.Duration
		stays bool
	}{
		"large updates wait for each other": {largeUpdate, 20 * time.Millisecond, true},
		"home delays large updates":         {largeUpdate, 60 * time.Millisecond, false},
		"home delays small updates":         {100, 20 * time.Millisecond, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			if stays := staysHome(t, x.size, x.step); stays != x.stays {
				t.Errorf("%s: staying at home is %v, want %v", name, stays, x.stays)
			}
		})
	}
}
