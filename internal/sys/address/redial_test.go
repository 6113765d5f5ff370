package address

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestRedial: a name whose address does not answer is dialed again at a bounded rate, and an IP address only once.
func TestRedial(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		to             string
		answers, dials int32 // which attempt is answered; how many are made in 9 s of virtual time
	}{{"r1.test:7100", 1, 1}, {"r1.test:7100", 3, 3}, {"r1.test:7100", 0, 5}, {"192.0.2.1:7100", 0, 1}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
			defer cancel()
			var dials atomic.Int32
			want, _ := net.Pipe()
			conn, err := redial(ctx, c.to, func(ctx context.Context, _, _ string) (net.Conn, error) {
				if dials.Add(1) == c.answers {
					return want, nil
				}
				<-ctx.Done()
				return nil, ctx.Err()
			})
			if c.answers > 0 && (conn != want || ctx.Err() != nil) ||
				c.answers == 0 && !errors.Is(err, context.DeadlineExceeded) || dials.Load() != c.dials {
				t.Errorf("%+v: %v after %d attempts", c, err, dials.Load())
			}
		})
	}
}
