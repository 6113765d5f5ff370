package client_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
)

const copyTimeout = 2 * time.Second // the default of Config.Retry

var largeResult = bytes.Repeat([]byte("result"), 20_000)

// copyCluster has large results, and a client whose sender is r1.
type copyCluster struct {
	*gatewaytest.Cluster
	t       *testing.T
	network *memnet.Network
	client  *client.Client
	fault   atomic.Pointer[func(*gatewaytest.Replica, *reply.Reply) bool] // as OnReply
}

func runWithCopies(t *testing.T, name string, receipts bool, test func(*testing.T, *copyCluster)) {
	t.Run(name, func(t *testing.T) {
		network := memnet.New()
		network.Latency = time.Millisecond
		vtime.TestOn(t, network, func(t *testing.T) {
			c := &copyCluster{Cluster: gatewaytest.New(t, four(), nil), t: t, network: network}
			for _, r := range c.Replicas {
				r.OnReply = func(p *reply.Reply) bool {
					p.Result = largeResult
					return (*c.fault.Load())(r, p)
				}
			}
			cfg := configOf(c.Cluster, "alice")
			cfg.Retry, cfg.Home, cfg.Receipts = 0, 2, receipts
			c.client = dial(t, cfg)
			all(t, c.client)
			c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
				return r.ID == 1 || delay(r, p, time.Millisecond)
			})
			c.submit(1)
			<-time.After(10 * time.Millisecond)
			c.set(func(*gatewaytest.Replica, *reply.Reply) bool { return true })
			test(t, c)
		})
	})
}

func (c *copyCluster) set(fault func(*gatewaytest.Replica, *reply.Reply) bool) { c.fault.Store(&fault) }

func delay(r *gatewaytest.Replica, p *reply.Reply, by time.Duration) bool {
	time.AfterFunc(by, func() { r.Replies().Put([]reply.Reply{*p}) })
	return false
}

// submit submits updates one after another, and returns the time and the copies per update that this took.
func (c *copyCluster) submit(count int) (took time.Duration, copies float64) {
	began, sent := time.Now(), c.network.BytesSent()
	for range count {
		r, err := c.client.Submit(c.t.Context(), []byte("x"))
		if err != nil || !bytes.Equal(r.Value, largeResult) {
			c.t.Errorf("%.20q: %v", r.Value, err)
		}
	}
	return time.Since(began), float64(c.network.BytesSent()-sent) / float64(count*len(largeResult))
}

func TestOneCopyOfALargeResult(t *testing.T) {
	runWithCopies(t, "default", false, func(t *testing.T, c *copyCluster) {
		_, copies := c.submit(100)
		if t.Logf("%.2f copies", copies); copies > 1.5 { // a replica on trial answers in full
			t.Error("want at most 1.5")
		}
		sent := c.network.BytesSent()
		<-time.After(time.Minute)
		if more := c.network.BytesSent() - sent; more > int64(len(largeResult)) {
			t.Errorf("%d bytes followed: a held result was not released", more)
		}
	})
	runWithCopies(t, "receipts", true, func(t *testing.T, c *copyCluster) {
		r, err := c.client.Submit(t.Context(), []byte("x"))
		if err != nil || !bytes.Equal(r.Value, largeResult) || len(r.Signed.Signatures) != 2 {
			t.Errorf("%+v, %v", r.Signed, err)
		}
	})
}

func TestFaultySenderCostsOneTimeout(t *testing.T) {
	for name, tc := range map[string]struct {
		fault func(*gatewaytest.Replica, *reply.Reply) bool
		cost  time.Duration
	}{
		"withholds": {func(*gatewaytest.Replica, *reply.Reply) bool { return false }, copyTimeout},
		"falsifies": {func(_ *gatewaytest.Replica, p *reply.Reply) bool {
			p.Result = bytes.ToUpper(p.Result)
			return true
		}, 0},
		"sends a short result": {func(_ *gatewaytest.Replica, p *reply.Reply) bool { p.Result = nil; return true }, 0},
		"is almost late": {func(r *gatewaytest.Replica, p *reply.Reply) bool {
			return delay(r, p, copyTimeout-10*time.Millisecond)
		}, copyTimeout},
		"is always slow": {func(r *gatewaytest.Replica, p *reply.Reply) bool {
			return delay(r, p, 40*time.Millisecond)
		}, copyTimeout / 4},
	} {
		runWithCopies(t, name, false, func(t *testing.T, c *copyCluster) {
			usual, _ := c.submit(30)
			c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool { return r.ID != 1 || tc.fault(r, p) })
			took, _ := c.submit(30)
			c.Replicas[0].Again(t, func(*gateway.Config) {})
			all(t, c.client)
			c.submit(1)
			<-time.After(2 * copyTimeout)
			faulty := c.network.BytesSentFrom(c.Replicas[0].Address)
			again, copies := c.submit(30)
			if name == "falsifies" {
				// A false digest that arrives first is fetched, because the client cannot yet tell which replica is
				// right. That costs only the faulty replica. As the sender, it would send a copy of every result.
				faulty = c.network.BytesSentFrom(c.Replicas[0].Address) - faulty
				falseCopies := float64(faulty) / float64(30*len(largeResult))
				if copies -= falseCopies; falseCopies >= 1 {
					t.Errorf("%.2f false copies for each update", falseCopies)
				}
			}
			if took > usual+tc.cost+10*time.Millisecond || again > usual+10*time.Millisecond || copies > 1.5 {
				t.Errorf("%s without the fault, %s with it, and then %s for %.2f copies", usual, took, again, copies)
			}
		})
	}
}

func TestWithheldCopyAndShortDeadlines(t *testing.T) {
	runWithCopies(t, "r1", false, func(t *testing.T, c *copyCluster) {
		c.set(func(r *gatewaytest.Replica, _ *reply.Reply) bool { return r.ID != 1 })
		began := time.Now()
		for range 50 {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if _, err := c.client.Submit(ctx, []byte("x")); err != nil {
				t.Error(err)
			}
			cancel()
		}
		if took := time.Since(began); took > copyTimeout/2 {
			t.Errorf("took %s", took)
		}
	})
}

func TestWithheldCopyOutlivesTheResultCache(t *testing.T) {
	for name, event := range map[string]func(*copyCluster){
		"fetched": func(*copyCluster) {},
		"the epoch ends": func(c *copyCluster) {
			for _, r := range c.Replicas[1:] {
				r.Again(c.t, func(*gateway.Config) {})
			}
		},
	} {
		runWithCopies(t, name, false, func(t *testing.T, c *copyCluster) {
			c.set(func(r *gatewaytest.Replica, _ *reply.Reply) bool { return r.ID != 1 })
			var calls sync.WaitGroup
			for range 10 {
				calls.Go(func() {
					if took, _ := c.submit(1); took > copyTimeout+10*time.Millisecond {
						t.Errorf("took %s", took)
					}
				})
			}
			<-time.After(100 * time.Millisecond)
			for seq, filler := uint64(1), make([]byte, 1<<20); seq < 70; seq++ {
				for _, r := range c.Replicas {
					r.Replies().Put([]reply.Reply{{Key: reply.Key{Seq: seq}, Ordinal: 100 + seq, Result: filler}})
				}
			}
			event(c)
			calls.Wait()
		})
	}
}

// A digest counts only for the copy that it matches, so different results are still reported.
func TestLargeResultsThatDiffer(t *testing.T) {
	runWithCopies(t, "all", false, func(t *testing.T, c *copyCluster) {
		c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
			p.Result = append([]byte{byte(r.ID)}, p.Result...)
			return true
		})
		if r, err := c.client.Submit(t.Context(), []byte("x")); !errors.Is(err, client.ErrResultsDiffer) {
			t.Errorf("%.20q: %v", r.Value, err)
		}
	})
}

// r1 sends each result just before Config.Retry has passed, so it is never excluded. The correct replicas take 0 to
// 100 ms, as between sites. Their short waits add up to those of r1, which must not make it the sender again.
//
//make:test-long
func TestAlmostLateSenderDelaysOnlyOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, silent := range map[string]bool{"control, silent": true, "almost late": false} {
		runWithCopies(t, name, false, func(t *testing.T, c *copyCluster) {
			c.set(func(r *gatewaytest.Replica, p *reply.Reply) bool {
				if r.ID != 1 {
					return delay(r, p, rand.N(100*time.Millisecond))
				}
				return !silent && delay(r, p, copyTimeout-10*time.Millisecond)
			})
			const calls = 2000
			var slow []int
			for i := range calls {
				began := time.Now()
				// Via prevents early copies, which these replicas refuse while they delay a result.
				if _, err := c.client.Submit(t.Context(), []byte("x"), client.Via(2)); err != nil {
					t.Fatal(err)
				}
				if time.Since(began) > copyTimeout/2 {
					slow = append(slow, i)
				}
			}
			if t.Logf("calls that took over %v: %v of %d", copyTimeout/2, slow, calls); len(slow) > 1 {
				t.Errorf("one faulty replica has delayed %d calls, want at most 1", len(slow))
			}
			<-time.After(2 * copyTimeout)
		})
	}
}
