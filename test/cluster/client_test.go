package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// TestClients: clients of their own, by TLS, get results that f+1 replicas agree on, in both ways to vouch for updates; a
// replica that ends is no reason to lose one.
//
//make:test-race
func TestClients(t *testing.T) {
	skipIfShort(t)
	for _, auth := range []config.Auth{config.AuthReplica, config.AuthClient} {
		vtime.Run(t, string(auth), func(t *testing.T) {
			const clients, each = 3, 8
			p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.Auth = auth })
			all := p.openAll(t)
			shared := p.current()
			var wg sync.WaitGroup
			for i := range clients {
				wg.Go(func() {
					if err := useClient(t, shared, i, each); err != nil {
						t.Errorf("client %d: %v", i, err)
					}
				})
			}
			wg.Wait()
			settle(t, all, clients*each)
			if err := all[3].CloseNow(); err != nil {
				t.Error(err)
			}
			if err := useClient(t, shared, 4, each); err != nil {
				t.Errorf("with a replica less: %v", err)
			}
			settle(t, all[:3], (clients+1)*each)
		})
	}
}

// useClient submits updates as a new client, half of them to f+1 replicas at once.
func useClient(t *testing.T, shared config.Cluster, number, count int) error {
	c, err := client.Dial(within(t), client.FromCluster(shared, testcluster.Key(number)))
	if err != nil {
		return err
	}
	defer c.Close()
	for i := range count {
		payload := fmt.Appendf(nil, "client %d update %d", number, i)
		var options []client.Option
		if i%2 == 0 {
			options = append(options, client.Urgent())
		}
		result, err := c.Submit(within(t), payload, options...)
		if err != nil {
			return err
		}
		if !bytes.Equal(result.Value, payload) {
			return fmt.Errorf("result %q of %q", result.Value, payload)
		}
	}
	return nil
}

// TestResultsDiffer: a client of a cluster whose application is not deterministic says so, and every replica's status
// does.
func TestResultsDiffer(t *testing.T) { vtime.Test(t, testResultsDiffer) }

func testResultsDiffer(t *testing.T) {
	c := primetest.New(t, func(id int, _ string) (app.Func, error) {
		return func(app.Record) []byte { return []byte{byte(id)} }, nil
	})
	result, err := c.Client().Submit(within(t), []byte("x"))
	if !errors.Is(err, client.ErrResultsDiffer) {
		t.Fatalf("%+v, %v", result, err)
	}
	c.Wait("three replicas to report the difference", func() bool { // one may not have replied yet
		told := 0
		for _, id := range c.IDs() {
			if c.Replica(id).Status().Application.DifferAt > 0 {
				told++
			}
		}
		return told >= 3
	})
}
