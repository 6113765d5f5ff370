package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
)

// orderedCluster executes updates as the core's session table decides. While hoards is set, r1 keeps batches to itself.
type orderedCluster struct {
	*gatewaytest.Cluster
	client *client.Client

	mu       sync.Mutex
	table    *session.Table
	hoards   bool
	batches  []wire.Batch // that any replica has verified
	executed []wire.Update
}

var tableLimits = session.Limits{Replicas: 4, Sessions: 16}

func newOrderedCluster(t *testing.T, signed bool) *orderedCluster {
	c := &orderedCluster{table: session.New(tableLimits)}
	c.Cluster = gatewaytest.New(t, four(), func(_ group.ID, cfg *gateway.Config) {
		cfg.SignedUpdates, cfg.BatchUpdates = signed, 256
		cfg.Verify = func(b wire.Batch) bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.batches = append(c.batches, b)
			return true
		}
	})
	for _, r := range c.Replicas {
		r.OnSubmit = func(u wire.Update) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			if r.ID == 1 && c.hoards || c.table.Execute(r.ID, u.Client, u.Seq, time.Now().UnixNano()) != 0 {
				return gatewaytest.ErrSwallow
			}
			c.executed = append(c.executed, u)
			return nil
		}
	}
	cfg := configOf(c.Cluster, "alice")
	cfg.SignedUpdates, cfg.Retry = signed, 0
	c.client = dial(t, cfg)
	all(t, c.client)
	return c
}

func (c *orderedCluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// verified returns the batches that any replica has verified so far.
func (c *orderedCluster) verified() (batches []wire.Batch) {
	c.locked(func() { batches = slices.Clone(c.batches) })
	return batches
}

func numberedLines(count int) (all [][]byte) {
	for i := range count {
		all = append(all, fmt.Append(nil, "line ", i))
	}
	return all
}

// wantLines checks that exactly these lines were executed, in order.
func (c *orderedCluster) wantLines(t *testing.T, want [][]byte) {
	t.Helper()
	var got [][]byte
	c.locked(func() {
		for _, u := range c.executed {
			if u.Payload[0] == 'l' {
				got = append(got, u.Payload)
			}
		}
	})
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("executed %q, want %q", got, want)
	}
}

// crowd lets r1 forget the client's run and fill its share of the table, and then hoard.
func (c *orderedCluster) crowd(t *testing.T) {
	if _, err := c.client.Submit(t.Context(), []byte("first")); err != nil {
		t.Fatal(err)
	}
	c.locked(func() {
		c.table, c.hoards = session.New(tableLimits), true
		for i := range tableLimits.Near() {
			c.table.Execute(1, wire.ClientID{1, byte(i)}, uint64(time.Now().UnixMicro()), time.Now().UnixNano())
		}
	})
}

// replay lets r1 introduce the hoarded batch once for each member.
func (c *orderedCluster) replay() {
	var hoarded wire.Batch
	c.locked(func() { hoarded, c.hoards = c.batches[1], false })
	for range hoarded {
		_ = c.Replicas[0].Submit(hoarded)
	}
}

func TestSubmitOrderedSharesSignatures(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c, lines, next := newOrderedCluster(t, true), numberedLines(claim.Block+100), 0
		err := c.client.SubmitOrdered(t.Context(), lines, func(i int, r client.Result, err error) {
			if i != next || err != nil || string(r.Value) != "ok:"+string(lines[i]) {
				t.Fatalf("report %d: %d, %+v, %v", next, i, r, err)
			}
			next++
		})
		c.wantLines(t, lines)
		if err != nil || next != len(lines) || len(c.verified()) > len(lines)/50 {
			t.Errorf("%d reports and %d signatures: %v", next, len(c.verified()), err)
		}
		for _, b := range c.verified() {
			if after := b[len(b)-1].Seq + 1; len(b) > 1 && claim.First(after) == after {
				t.Errorf("the batch from %d to %d is followed by a claim's number", b[0].Seq, after-1)
			}
		}
	})
}

// A replica with a full share of the session table can execute a number only next to an executed one. If that were the
// number after a batch, its replays would execute the batch backwards.
func TestReplaysCannotReverseABatch(t *testing.T) {
	lines := numberedLines(5)
	vtime.Run(t, "beside another call", func(t *testing.T) {
		c := newOrderedCluster(t, true)
		c.crowd(t)
		var calls sync.WaitGroup
		calls.Go(func() { _ = c.client.SubmitOrdered(t.Context(), lines, nil) })
		<-time.After(10 * time.Millisecond)
		calls.Go(func() { _, _ = c.client.Submit(t.Context(), []byte("other"), client.Via(2)) })
		<-time.After(10 * time.Millisecond)
		c.replay()
		calls.Wait()
		c.wantLines(t, lines)
	})
	vtime.Run(t, "after a timeout", func(t *testing.T) {
		c := newOrderedCluster(t, true)
		c.crowd(t)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		var numbers []uint64
		err := c.client.SubmitOrdered(ctx, numberedLines(500), func(i int, r client.Result, err error) {
			if numbers = append(numbers, r.Seq); !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("update %d: %v", i, err)
			}
		})
		if !errors.Is(err, context.DeadlineExceeded) || len(numbers) != len(c.verified()[1]) {
			t.Fatalf("%d reports for %d sent updates: %v", len(numbers), len(c.verified()[1]), err)
		}
		if _, err := c.client.Submit(t.Context(), []byte("other"), client.Via(2)); err != nil {
			t.Fatal(err)
		}
		c.replay()
		c.wantLines(t, nil)
		for i, line := range lines {
			p, err := c.client.Resume(t.Context(), numbers[i], line, client.Via(2))
			if err != nil {
				t.Fatal(err)
			}
			<-p.Done()
		}
		c.wantLines(t, lines)
	})
}

func TestBatchFollowsAnExecutedNumber(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newOrderedCluster(t, true)
		c.crowd(t)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, _ = c.client.Submit(ctx, []byte("hoarded"))
		for _, pause := range []time.Duration{0, time.Minute} { // the session can be forgotten during a pause
			<-time.After(pause)
			c.locked(func() { c.batches = nil })
			err := c.client.SubmitOrdered(t.Context(), numberedLines(5), nil, client.Via(2))
			if err != nil || len(c.verified()) != 2 || len(c.verified()[0]) != 1 {
				t.Errorf("after %s: %v: %v", pause, c.verified(), err)
			}
		}
	})
}

func TestSubmitOrderedWithFaultyHome(t *testing.T) {
	for name, answer := range map[string]error{"drops": gatewaytest.ErrSwallow, "refuses": gateway.ErrOverloaded} {
		for _, signed := range []bool{true, false} {
			vtime.Run(t, fmt.Sprint(name, ", signed ", signed), func(t *testing.T) {
				c, lines := newOrderedCluster(t, signed), numberedLines(200)
				correct := c.Replicas[0].OnSubmit
				c.Replicas[0].OnSubmit = func(u wire.Update) error {
					if signed || u.Seq%3 == 0 { // a part of a signed batch would not verify
						return answer
					}
					return correct(u)
				}
				if err := c.client.SubmitOrdered(t.Context(), lines, nil, client.Via(1)); err != nil {
					t.Fatal(err)
				}
				c.wantLines(t, lines)
			})
		}
	}
}

func TestBatchOutlivesItsLimits(t *testing.T) {
	for name, replicas := range map[string]int{"one replica claims a lower limit": 1, "the limit is lowered": 4} {
		vtime.Run(t, name, func(t *testing.T) {
			c, lines := newOrderedCluster(t, true), numberedLines(20)
			c.crowd(t)
			done := make(chan error)
			go func() { done <- c.client.SubmitOrdered(t.Context(), lines, nil) }()
			<-time.After(10 * time.Millisecond)
			for _, r := range slices.Backward(c.Replicas[:replicas]) {
				r.Again(t, func(cfg *gateway.Config) { cfg.BatchUpdates = 2 })
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			c.wantLines(t, lines)
			if alone := len(c.verified()[len(c.verified())-1]) == 1; alone != (replicas == 4) {
				t.Errorf("the last update was sent alone: %t", alone)
			}
		})
	}
}

func TestSubmitOrderedStopsAtAnError(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c, lines := newOrderedCluster(t, true), numberedLines(10)
		lines[6] = make([]byte, 2<<20)
		var noted, reported int
		err := c.client.SubmitOrdered(t.Context(), lines, func(int, client.Result, error) { reported++ },
			client.Noted(func(uint64) error { noted++; return nil }))
		if !errors.Is(err, client.ErrOversized) || reported != 7 || noted != 6 {
			t.Errorf("%d reported and %d noted: %v", reported, noted, err)
		}
		c.wantLines(t, lines[:6])
	})
}

// r3 and r4 answer only when asked, as after a lost connection. r1 answers the second member first, and not the third.
func TestLaterMembersAreRetried(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c, lines := newOrderedCluster(t, true), numberedLines(3)
		if _, err := c.client.Submit(t.Context(), []byte("first")); err != nil {
			t.Fatal(err)
		}
		c.Replicas[0].OnReply = func(p *reply.Reply) bool {
			result := string(p.Result)
			return result == "ok:line 1" || result == "ok:line 0" && delay(c.Replicas[0], p, time.Millisecond)
		}
		for _, r := range c.Replicas[2:] {
			var stored []reply.Reply
			r.OnReply = func(p *reply.Reply) bool { c.locked(func() { stored = append(stored, *p) }); return false }
			r.OnSubmit = func(wire.Update) error {
				c.locked(func() { r.Replies().Put(stored) })
				return gatewaytest.ErrSwallow
			}
		}
		if err := c.client.SubmitOrdered(t.Context(), lines, nil, client.Via(1)); err != nil {
			t.Error(err)
		}
		c.wantLines(t, lines)
	})
}

// All replicas refuse for a while. A batch that is given up meanwhile has an unknown outcome, and ends the call.
func TestSubmitOrderedDuringOverload(t *testing.T) {
	for name, opts := range map[string][]client.Option{"patient": nil, "fail fast": {client.FailFast()}} {
		vtime.Run(t, name, func(t *testing.T) {
			c, lines, began := newOrderedCluster(t, true), numberedLines(200), time.Now()
			for _, r := range c.Replicas {
				correct := r.OnSubmit
				r.OnSubmit = func(u wire.Update) error {
					if c.Executed() > 0 && time.Since(began) < 5*time.Second {
						return gateway.ErrOverloaded
					}
					return correct(u)
				}
			}
			unknown := 0
			err := c.client.SubmitOrdered(t.Context(), lines, func(_ int, _ client.Result, err error) {
				if errors.Is(err, client.ErrOutcomeUnknown) {
					unknown++
				}
			}, opts...)
			if opts == nil && err != nil || opts != nil && (!errors.Is(err, client.ErrOverloaded) || unknown < 2) {
				t.Errorf("%d unknown outcomes: %v", unknown, err)
			}
			if opts != nil {
				lines = lines[:1]
			}
			c.wantLines(t, lines)
		})
	}
}

// Other updates wait while an ordered batch is in flight, so they must get their turn before the next one. That includes
// an urgent update and Reserve, which do not wait in the line.
func TestUrgentUpdateBesideSubmitOrdered(t *testing.T) {
	const roundTrip = 150 * time.Millisecond
	submit := func(options ...client.Option) func(context.Context, *client.Client) error {
		return func(ctx context.Context, c *client.Client) error {
			_, err := c.Submit(ctx, []byte("other"), options...)
			return err
		}
	}
	for name, call := range map[string]func(context.Context, *client.Client) error{
		"control, ordinary": submit(),
		"urgent":            submit(client.Urgent()),
		"reserve": func(ctx context.Context, c *client.Client) error {
			if _, err := c.Reserve(ctx); !errors.Is(err, errors.ErrUnsupported) { // it has waited for a number by then
				return err
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			network := memnet.New()
			network.Latency = roundTrip / 2
			vtime.TestOn(t, network, func(t *testing.T) {
				c := newOrderedCluster(t, true)
				ctx, stop := context.WithCancel(t.Context())
				var loading sync.WaitGroup
				defer loading.Wait()
				defer stop()
				loading.Go(func() { _ = c.client.SubmitOrdered(ctx, numberedLines(100_000), nil) })
				var waits []time.Duration
				for range 4 {
					<-time.After(1010 * time.Millisecond)
					began := time.Now()
					err := call(t.Context(), c.client)
					took := time.Since(began).Round(time.Millisecond)
					if waits = append(waits, took); err != nil || took > 5*roundTrip {
						t.Errorf("the call took %v, or %d round trips: %v", took, took/roundTrip, err)
					}
				}
				t.Log(waits)
			})
		})
	}
}
