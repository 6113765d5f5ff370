package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestWrongClock: whatever a replica's clock showed before, or when it started, its updates are accepted, at the latest
// when they are submitted again as the error says.
func TestWrongClock(t *testing.T) {
	skipIfShort(t)
	for rules := 1; rules <= config.NewestRules; rules++ {
		vtime.Run(t, fmt.Sprint("rules ", rules), func(t *testing.T) {
			p := newPlan(t, 0, 0, func(c *config.Cluster, _ *config.Node) { c.Rules, c.NoReplicaUpdates = rules, false })
			r := p.open(t, 1, echo)
			for _, ahead := range []time.Duration{0, 9 * time.Minute, -time.Hour, 20 * time.Minute, -9 * time.Minute, 0} {
				numberFrom(t, r, time.Now().Add(ahead))
				_, err := r.Submit(within(t), nil)
				if errors.Is(err, prime.ErrSessionExpired) {
					_, err = r.Submit(within(t), nil)
				}
				if err != nil {
					t.Errorf("started by a clock that was ahead by %v: %v", ahead, err)
				}
			}
			numberFrom(t, r, time.Now().Add(9*time.Minute))
			if _, err := r.Submit(within(t), nil); err != nil {
				t.Fatal(err)
			}
			if err := r.CloseNow(); err != nil {
				t.Fatal(err)
			}
			r = p.open(t, 1, echo)
			_, err := r.Submit(within(t), nil)
			if errors.Is(err, prime.ErrSessionExpired) {
				_, err = r.Submit(within(t), nil)
			}
			if err != nil {
				t.Errorf("after a start, with the clock put right: %v", err)
			}
		})
	}
}

// TestClientAfterWrongClock: a client whose clock was fast when it ran before is served, at the latest when it submits
// again as the error says.
func TestClientAfterWrongClock(t *testing.T) {
	skipIfShort(t)
	for rules := 1; rules <= config.NewestRules; rules++ {
		vtime.Run(t, fmt.Sprint("rules ", rules), func(t *testing.T) {
			p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.Rules = rules })
			p.openAll(t)
			cfg := client.FromCluster(p.Config, p.ClientKey())
			c := testcluster.Dial(t, cfg)
			first, err := c.Resume(within(t), uint64(time.Now().Add(9*time.Minute).UnixMicro()), nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := first.Result(); err != nil {
				t.Fatal(err)
			}
			c.Close()
			c = testcluster.Dial(t, cfg)
			_, err = c.Submit(within(t), nil)
			if errors.Is(err, client.ErrSessionExpired) {
				_, err = c.Submit(within(t), nil)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}
