package clients

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// Clients whose unused numbers have expired submit updates at all stages of an epoch change.
//
//make:test-long
//make:test-virtual idle_blocks
func TestExpiredNumberAcrossEpochChange(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	testExpiredNumber(t, "idle", false)
	testExpiredNumber(t, "aged", true)
}

// Aged replicas have restarted from a checkpoint, and cannot rule out an earlier execution on a new connection.
func testExpiredNumber(t *testing.T, name string, aged bool) {
	const clients, sessions = 7, 16
	runBoth(t, name, func(t *testing.T, c *cluster) {
		change := func() {
			c.Reconfigure(config.Edits{Settings: []string{fmt.Sprint("limits.update_bytes=", 4096+c.Config().Epoch)}})
		}
		key, began := c.ClientKey(), time.Now()
		change()
		step := time.Since(began) / clients
		if aged {
			c.Checkpoint()
			for _, id := range c.IDs() {
				c.Restart(id)
				c.WaitConverged()
			}
		}
		first := c.Replica(3).Status().Ordinal + 1
		var idle []*client.Client
		for range clients {
			cfg := client.FromCluster(c.Config(), key)
			cfg.KeepAlive = 55 * time.Second // so it learns too late that its block is old
			conn, err := client.Dial(t.Context(), cfg)
			c.must(err)
			defer conn.Close()
			idle = append(idle, conn)
		}
		// Another process leaves more gaps than the table has room for, which raises the key's floor.
		const gaps = 2 * sessions
		other, number := c.dialAt(key, time.Now()), uint64(time.Now().Add(time.Second).UnixMicro())
		vtime.Elapse(12 * time.Second)
		for i := range uint64(gaps) {
			p, err := other.Resume(t.Context(), number+2*i, nil, client.Via(1))
			c.must(err)
			_, err = p.Result()
			c.must(err)
		}
		var all sync.WaitGroup
		var errs [clients - 1]error
		for i, conn := range idle[1:] {
			all.Go(func() {
				vtime.Elapse(time.Duration(i+2) * step)
				_, errs[i] = conn.Submit(t.Context(), []byte{byte(i)})
			})
		}
		_, err := idle[0].Submit(t.Context(), nil, client.Noted(func(uint64) error { change(); return nil }))
		if !errors.Is(err, client.ErrSessionExpired) || !aged && errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("numbered before the change and sent after it: %v", err)
		}
		all.Wait()
		count := c.executionsFrom(first)
		if count[""] != gaps {
			t.Errorf("%d empty updates were executed, want %d", count[""], gaps)
		}
		for i, err := range errs {
			n, unknown := count[string([]byte{byte(i)})], aged && errors.Is(err, client.ErrOutcomeUnknown)
			if n > 1 || !unknown && (err != nil || n == 0) {
				t.Errorf("after %d steps of %v: %d executions, error %v", i+2, step, n, err)
			}
		}
	}, configure(func(c *config.Cluster) { c.Limits.Sessions = sessions }))
}
