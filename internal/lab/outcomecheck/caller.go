package outcomecheck

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/sys/chans"
)

// Caller is a client, a follower or an embedded replica.
type Caller struct {
	Name string
	Key  [32]byte // zero for a replica, whose key changes
	Conn api.Conn
	// Killed, if not nil, is closed when the process has crashed. No program would see its later outcomes.
	Killed <-chan struct{}
}

// Update is a call of Submit, and the calls of Resume for it. One goroutine at a time may use it.
type Update struct {
	Verdict api.Outcome
	Err     error // of the last call

	identity // the number is 0 until a call has reported it
	rank     int
	history  string
}

func (u *Update) String() string { return fmt.Sprintf("%.24q of %s", u.payload, u.history) }

// explains reports whether e can be the execution of u.
func (u *Update) explains(e *execution) bool {
	return u.payload == e.payload && u.rank < e.submitted && (u.seq == 0 || u.seq == e.seq) &&
		(u.client == [32]byte{} || u.client == e.client)
}

// Submit submits an update, and records its outcome.
func (c *Checker) Submit(ctx context.Context, by Caller, payload []byte) *Update {
	u := &Update{Verdict: Unknown, identity: identity{client: by.Key, payload: string(payload)}, history: by.Name}
	c.mu.Lock()
	u.rank, c.updates = len(c.updates), append(c.updates, u)
	c.mu.Unlock()
	r, err := by.Conn.Submit(ctx, payload)
	if u.Err = err; by.alive() {
		c.report(u, submit, r, err)
	}
	return u
}

// Resume resumes an update, if its number is known, and records the outcome. The caller may be another process.
func (c *Checker) Resume(ctx context.Context, by Caller, u *Update) {
	if u.seq == 0 {
		return
	}
	if r, err := by.Conn.Resume(ctx, u.seq, []byte(u.payload)); by.alive() {
		c.report(u, resume, r, err)
	}
}

// Abandon is Submit for a caller that gives up within about the given time, by a deadline or by cancellation.
func (c *Checker) Abandon(rng *rand.Rand, within time.Duration, by Caller, payload []byte) *Update {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.Int64N(int64(2*within))))
	defer cancel()
	defer time.AfterFunc(time.Duration(rng.Int64N(int64(2*within))), cancel).Stop()
	return c.Submit(ctx, by, payload)
}

func (c Caller) alive() bool {
	return !chans.Closed(c.Killed)
}

// Client returns the caller that submits through a client with options.
func Client(name string, c *client.Client, options ...client.Option) Caller {
	return Through(name, c, func(ctx context.Context, payload []byte) (client.Result, error) {
		return c.Submit(ctx, payload, options...)
	})
}

// AsyncClient is like Client, but uses SubmitAsync, which reveals the number before the outcome.
func AsyncClient(name string, c *client.Client, options ...client.Option) Caller {
	return Through(name, c, func(ctx context.Context, payload []byte) (client.Result, error) {
		p, err := c.SubmitAsync(ctx, payload, options...)
		if err != nil {
			return client.Result{}, err
		}
		revealed := p.Seq()
		r, err := p.Result()
		if err == nil {
			r.Seq = revealed
		}
		return r, err
	})
}

// Through returns the caller that resumes through a client, and submits with a function that uses this client.
func Through(name string, c *client.Client, submit func(context.Context, []byte) (client.Result, error)) Caller {
	return Caller{Name: name, Key: c.ID(), Conn: clientConn{c.Conn(), submit}}
}

type clientConn struct {
	api.Conn
	submit func(context.Context, []byte) (client.Result, error)
}

// Submit implements api.Conn.
func (c clientConn) Submit(ctx context.Context, payload []byte) (api.Result, error) {
	r, err := c.submit(ctx, payload)
	return api.Result{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index, Seq: r.Seq, Value: r.Value}, err
}

// RandomClock returns a clock that is right, wrong, frozen at past, set back to past, or set back at every reading.
func RandomClock(rng *rand.Rand, past time.Time) func() time.Time {
	const day, justTooFast = 24 * time.Hour, 10*time.Minute + time.Second
	offsets := []time.Duration{0, day, -day, justTooFast, time.Minute, time.Until(past)}
	switch i := rng.IntN(len(offsets) + 3); {
	case i < len(offsets):
		return func() time.Time { return time.Now().Add(offsets[i]) }
	case i == len(offsets):
		var back atomic.Int64
		return func() time.Time { return time.Now().Add(time.Duration(back.Add(int64(-time.Second)))) }
	}
	return func() time.Time { return past }
}
