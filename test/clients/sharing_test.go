package clients

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// sized returns full if PRIME_FULL_SIZE is set.
func sized(small, full int) int {
	if os.Getenv("PRIME_FULL_SIZE") != "" {
		return full
	}
	return small
}

// increment submits identical updates, so many at a time.
func increment(ctx context.Context, conn *client.Client, count, together int) error {
	for ; count > 0; count -= together {
		var pending []*client.Pending
		for range min(count, together) {
			p, err := conn.SubmitAsync(ctx, []byte("add"))
			if err != nil {
				return err
			}
			pending = append(pending, p)
		}
		for _, p := range pending {
			if _, err := p.Result(); err != nil {
				return err
			}
		}
	}
	return nil
}

// count counts the updates in the stream. The function that it returns checks the total.
func (c *cluster) count() func(want int) {
	var total atomic.Int64
	go func() {
		for r := range c.Replica(3).Watch(c.t.Context(), 1) {
			if r.Update() {
				total.Add(1)
			}
		}
	}()
	return func(want int) {
		if vtime.Elapse(time.Second); total.Load() != int64(want) {
			c.t.Errorf("%d updates were executed, want %d", total.Load(), want)
		}
	}
}

// visit dials a client, submits increments, and closes it.
func (c *cluster) visit(key ed25519.PrivateKey, clock func() time.Time, count int) {
	conn, err := client.Dial(clientwire.WithClock(c.t.Context(), clock), client.FromCluster(c.Config(), key))
	if err == nil {
		err = errors.Join(increment(c.t.Context(), conn, count, 50), conn.Close())
	}
	if err != nil {
		c.t.Error(err)
	}
}

func TestManyClientsShareAKey(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	clients, each, key := sized(20, 200), sized(100, 1000), client.NewKey()
	run(t, "wrong clocks", func(t *testing.T, c *cluster) {
		check, boot := c.count(), time.Now()
		clocks := []func() time.Time{time.Now, func() time.Time { return boot },
			func() time.Time { return time.Now().AddDate(0, 0, 1) }, func() time.Time { return time.Now().AddDate(0, 0, -1) }}
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() { c.visit(key, clocks[i%len(clocks)], each) })
		}
		all.Wait()
		t.Logf("%d clients, %d updates each: %v", clients, each, time.Since(boot))
		check(clients * each)
	}, configure(func(c *config.Cluster) { c.Secure(client.PublicKey(key)) }))
}

// Short-lived clients make the table forget runs of the key, so that all its older numbers expire.
//
//make:test-long
func TestLongLivedClientAmongShortLivedOnes(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	workers, each := sized(2, 50), sized(50, 400)
	run(t, "churn", func(t *testing.T, c *cluster) {
		key, check, began := c.ClientKey(), c.count(), time.Now()
		cfg := client.FromCluster(c.Config(), key)
		cfg.KeepAlive = 55 * time.Second // so it learns too late that its block is old
		idle, err := client.Dial(t.Context(), cfg)
		c.must(err)
		defer idle.Close()
		busy := c.dialAt(key, began)
		old, err := idle.Reserve(t.Context())
		c.must(err)
		var finished atomic.Int64
		for range workers {
			go func() {
				defer finished.Add(1)
				for range each {
					c.visit(key, time.Now, 1)
					vtime.Elapse(time.Duration(sized(500, 0)) * time.Millisecond)
				}
			}()
		}
		total := workers * each
		for ; finished.Load() < int64(workers); total++ {
			c.submit(busy, 1)
			vtime.Elapse(200 * time.Millisecond)
		}
		t.Logf("%d short-lived clients: %v", workers*each, time.Since(began))
		c.submit(idle, 1)
		if _, err := busy.Conn().Resume(t.Context(), old, nil); !errors.Is(err, client.ErrSessionExpired) {
			t.Errorf("the first block has not expired: %v", err)
		}
		check(total + 1)
	}, configure(func(c *config.Cluster) { c.Limits.Sessions = sized(64, c.Limits.Sessions) }))
}

// Two instances start 3 ms apart, so numbers from their clocks meet. Each success is one execution.
func TestSharedKeyNeverYieldsAnotherUpdatesResult(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	runBoth(t, "instances", func(t *testing.T, c *cluster) {
		key, boot := c.ClientKey(), time.Now()
		instances := []*client.Client{c.dialAt(key, boot), c.dialAt(key, boot.Add(3*time.Millisecond))}
		outcomes := map[string]error{}
		for round := range 18 {
			pending := map[string]*client.Pending{}
			for i := range 500 {
				payload := fmt.Sprint(round, i)
				p, err := instances[round%2].SubmitAsync(t.Context(), []byte(payload))
				c.must(err)
				pending[payload] = p
			}
			for payload, p := range pending {
				_, outcomes[payload] = p.Result()
			}
		}
		executions := c.executions()
		for payload, err := range outcomes {
			if (err == nil) != (executions[payload] == 1) || err != nil && feature.SharedKeys.In(c.Config().Rules) {
				t.Fatalf("%q has %d executions: %v", payload, executions[payload], err)
			}
		}
	})
}

func TestSharedKeyWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	runBoth(t, "log", func(t *testing.T, c *cluster) {
		for others := range 2 {
			var log bytes.Buffer
			key := c.ClientKey()
			cfg := client.FromCluster(c.Config(), key)
			cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
			conn, err := client.Dial(t.Context(), cfg)
			c.must(err)
			c.submit(conn, 3)
			c.visit(key, time.Now, 3*others)
			c.submit(conn, 3)
			want := others
			if conn.Close(); feature.SharedKeys.In(c.Config().Rules) {
				want = 0
			}
			if strings.Count(log.String(), "another process") != want {
				t.Errorf("want %d warnings: %s", want, &log)
			}
		}
	})
}

func TestReservedNumberWorksInAnotherProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	runBoth(t, "ticket", func(t *testing.T, c *cluster) {
		key, check := c.ClientKey(), c.count()
		first := c.dialAt(key, time.Now())
		number, err := first.Reserve(t.Context())
		if !feature.SharedKeys.In(c.Config().Rules) {
			if !errors.Is(err, errors.ErrUnsupported) {
				t.Errorf("without claims: %v", err)
			}
			return
		}
		c.must(err)
		for _, conn := range []*client.Client{c.dialAt(key, time.Unix(0, 0)), first, first} {
			began := time.Now()
			if _, err := conn.Conn().Resume(t.Context(), number, nil); err != nil || time.Since(began) > 30*linkDelay {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
		}
		check(1)
	})
}

// Earlier users of the key have left a number in each block of the near future.
func TestClaimAvoidsUsedNumbers(t *testing.T) {
	run(t, "blocks", func(t *testing.T, c *cluster) {
		key, start := c.ClientKey(), time.Now().Add(2*time.Second)
		earlier := c.dialAt(key, start).Conn()
		for i := range uint64(16) {
			_, err := earlier.Resume(t.Context(), claim.First(uint64(start.UnixMicro()))+i*claim.Block+2, nil)
			c.must(err)
		}
		vtime.Elapse(time.Until(start))
		c.visit(key, time.Now, 3)
	})
}

// One key leaves gaps between its numbers, through every replica.
func TestOneKeyCannotLockOutNewClients(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const sessions = 256
	run(t, "gaps", func(t *testing.T, c *cluster) {
		greedy, number := c.dial(1, 0), uint64(time.Now().Add(7*time.Second).UnixMicro())
		for i := range 5 * sessions {
			_, err := greedy.Resume(t.Context(), number+2*uint64(i), nil, client.Via(1+i%4))
			c.must(err)
		}
		vtime.Elapse(time.Second)
		began := time.Now()
		if c.submit(c.dial(1, 0), 1); time.Since(began) > time.Second {
			t.Errorf("a new client waited %v", time.Since(began))
		}
	}, configure(func(c *config.Cluster) { c.Limits.Sessions = sessions }))
}
