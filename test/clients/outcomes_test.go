package clients

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

func configure(change func(*config.Cluster)) primetest.Option {
	return primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { change(c) })
}

var withoutClaims = configure(func(c *config.Cluster) { c.Rules = feature.SharedKeys.Since() - 1 })

// runBoth runs a test with numbers from blocks, and with numbers from the clock.
func runBoth(t *testing.T, name string, test func(*testing.T, *cluster), options ...primetest.Option) {
	run(t, name+" blocks", test, options...)
	run(t, name+" clock", test, append(options, withoutClaims)...)
}

// dialAt returns a client whose calendar clock is frozen.
func (c *cluster) dialAt(key ed25519.PrivateKey, now time.Time) *client.Client {
	ctx := clientwire.WithClock(c.t.Context(), func() time.Time { return now })
	conn, err := client.Dial(ctx, client.FromCluster(c.Config(), key))
	c.must(err)
	c.t.Cleanup(func() { conn.Close() })
	return conn
}

// executions returns how often each payload is in the stream, after a pause.
func (c *cluster) executions() map[string]int { return c.executionsFrom(1) }

func (c *cluster) executionsFrom(ordinal uint64) map[string]int {
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
	defer cancel()
	count := map[string]int{}
	for r := range c.Replica(3).Watch(ctx, ordinal) {
		if r.Update() {
			count[string(r.Payload)]++
		}
	}
	return count
}

// A client restarts with a clock that repeats, as on a device without a battery or in a restored virtual machine.
//
//make:test-long
//make:test-virtual equal_payload_blocks
func TestRepeatedClockGivesNoResultOfAnotherUpdate(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, x := range map[string]struct {
		payload      string
		others, want int
	}{"other payload": {"open", 0, 1}, "equal payload": {"close", 0, 2}, "evicted result": {"close", 4200, 2}} {
		runBoth(t, name, func(t *testing.T, c *cluster) {
			key, boot := c.ClientKey(), time.Now()
			_, err := c.dialAt(key, boot).Submit(t.Context(), []byte("close"))
			c.must(err)
			c.must(increment(t.Context(), c.dial(1, 0), x.others, 500))
			vtime.Elapse(time.Second)
			_, err = c.dialAt(key, boot).Submit(t.Context(), []byte(x.payload))
			if got := c.executions()[x.payload]; err != nil || got != x.want {
				t.Errorf("%d executions, want %d: %v", got, x.want, err)
			}
		}, primetest.WithConfig(func(_ *config.Cluster, n *config.Node) { n.Queues.ReplyBytes = 1 << 20 }))
	}
}

// Two updates are in flight under one number.
func TestConcurrentUpdatesWithOneNumber(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, "clock", func(t *testing.T, c *cluster) {
		key, boot := c.ClientKey(), time.Now()
		var all sync.WaitGroup
		for payload, conn := range map[string]*client.Client{"a": c.dialAt(key, boot), "b": c.dialAt(key, boot)} {
			all.Go(func() {
				if _, err := conn.Submit(t.Context(), []byte(payload)); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if got := c.executions(); got["a"] != 1 || got["b"] != 1 {
			t.Errorf("executions: %v", got)
		}
	}, withoutClaims)
}

// A number that is too far ahead becomes valid later, when a Byzantine replica can introduce the update.
func TestExpiredUpdateIsNeverExecutedLater(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	runBoth(t, "resumed", func(t *testing.T, c *cluster) {
		conn, began := c.dial(1, 0).Conn(), time.Now()
		_, err := conn.Resume(t.Context(), uint64(began.Add(5*time.Minute).UnixMicro()), nil)
		c.must(err)
		_, err = conn.Resume(t.Context(), uint64(began.Add(11*time.Minute).UnixMicro()), nil)
		if err == nil || errors.Is(err, client.ErrSessionExpired) {
			t.Errorf("a number that is 11 minutes ahead: %v", err)
		}
	})
	runBoth(t, "fast", func(t *testing.T, c *cluster) {
		c.submit(c.dialAt(c.ClientKey(), time.Now().Add(11*time.Minute)), 1)
	})
}

// A key that may only read signs nothing that a Byzantine replica could introduce once the key is admitted.
func TestNotAdmittedUpdateIsNeverExecutedLater(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	runBoth(t, "reader", func(t *testing.T, c *cluster) {
		key := client.NewKey()
		public := [][32]byte{client.PublicKey(key)}
		conn := c.dialAt(key, time.Now())
		if _, err := conn.SubmitAsync(t.Context(), nil); !errors.Is(err, client.ErrNotAdmitted) {
			t.Fatalf("the update was sent: %v", err)
		}
		c.Reconfigure(config.Edits{AddClients: public})
		vtime.Elapse(5 * time.Second)
		c.submit(conn, 1)
	})
}

// r1 and r2 miss a raised limit, and refuse an update that another replica can introduce.
//
//make:test-long
//make:test-virtual raised_blocks
func TestOversizedUpdateIsNotExecuted(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	runBoth(t, "raised", func(t *testing.T, c *cluster) {
		conn := c.dial(1, 0)
		c.submit(conn, 1)
		c.Isolate(1, 2)
		c.Reconfigure(config.Edits{Settings: []string{"limits.update_bytes=4096"}})
		vtime.Elapse(2 * time.Second)
		_, err := conn.Submit(t.Context(), make([]byte, 3000), client.Urgent())
		if err != nil && !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the update was sent, and Submit said: %v", err)
		}
	}, primetest.WithSize(1, 1), configure(func(c *config.Cluster) { c.Limits.UpdateBytes = 2048 }))
}

// ErrExcluded tells a program to submit through another replica, so updates in flight must not match it.
func TestExcludedUpdateIsNotExecuted(t *testing.T) {
	run(t, "equivocation", func(t *testing.T, c *cluster) {
		var excluded sync.Map
		for i := range 60 {
			if i == 20 {
				c.Attack(2, "equivocate")
			}
			payload := fmt.Sprintf("pay %d to account %d", i, i)
			c.Replica(2).SubmitAsync(t.Context(), []byte(payload), func(_ prime.Result, err error) {
				if errors.Is(err, prime.ErrExcluded) {
					excluded.Store(payload, err)
				}
			})
			vtime.Elapse(time.Millisecond)
		}
		for payload := range c.executions() {
			if err, is := excluded.Load(payload); is {
				t.Fatalf("%q was executed: %v", payload, err)
			}
		}
	}, primetest.WithReplicasSubmit())
}
