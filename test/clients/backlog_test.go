package clients

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/sim/vtime"
)

//make:test-long
func TestSubmitAsyncWithoutAQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, "new client", func(t *testing.T, c *cluster) {
		c.Kill(3)
		c.Kill(4)
		key := c.ClientKey()
		conn, closing := c.dialAt(key, time.Now()), c.dial(1, 0)
		limit := func(d time.Duration) context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			t.Cleanup(cancel)
			return ctx
		}
		submit := func(ctx context.Context, conn *client.Client, payload []byte) *client.Pending {
			began := time.Now()
			p, err := conn.SubmitAsync(ctx, payload)
			if err != nil || time.Since(began) > 0 {
				t.Fatalf("SubmitAsync returned after %v: %v", time.Since(began), err)
			}
			return p
		}
		wantUnsent := func(p *client.Pending, want error) {
			_, err := p.Result()
			if !errors.Is(err, want) || errors.Is(err, client.ErrOutcomeUnknown) || p.Seq() != 0 {
				t.Errorf("update %d: %v, want %v", p.Seq(), err, want)
			}
		}
		wantUnsent(submit(t.Context(), closing, nil), context.DeadlineExceeded)
		first, large := submit(t.Context(), closing, nil), make([]byte, 64<<10)
		wantUnsent(submit(limit(time.Second), closing, nil), context.DeadlineExceeded)
		for range 16 << 20 / len(large) {
			submit(t.Context(), closing, large)
		}
		var pending []*client.Pending
		var reused []byte
		for i := range c.Config().Limits.SessionWindow {
			reused = fmt.Append(reused[:0], i)
			pending = append(pending, submit(limit(time.Hour), conn, reused))
		}
		for name, full := range map[string]*client.Client{"window": conn, "buffer": closing} {
			_, err := full.SubmitAsync(limit(time.Second), []byte("x"))
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("with a full %s: %v", name, err)
			}
		}
		c.must(closing.Close())
		wantUnsent(first, client.ErrClosed)

		vtime.Elapse(time.Minute) // several claims time out
		c.Restart(3)
		c.Restart(4)
		last, err := conn.Submit(limit(time.Hour), nil)
		c.must(err)
		executions := c.executions()
		for i, p := range pending {
			want := last.Seq - uint64(len(pending)-i)
			r, err := p.Result()
			if err != nil || r.Seq != want || p.Seq() != want || executions[fmt.Sprint(i)] != 1 {
				t.Fatalf("update %d has number %d, want %d, and %d executions: %v", i, r.Seq, want,
					executions[fmt.Sprint(i)], err)
			}
		}
	})
}
