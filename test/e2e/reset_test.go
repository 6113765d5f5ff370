package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
)

// customer is a client that submits one update after the other.
type customer struct {
	results chan uint32 // epochs of its results
	end     context.CancelFunc
	ended   chan struct{}
}

// serve lets a client submit updates over the network. It has to live with whatever happens.
func (c *cluster) serve() *customer {
	t := c.t
	t.Helper()
	ctx, end := context.WithCancel(context.Background())
	s := &customer{results: make(chan uint32), end: end, ended: make(chan struct{})}
	at, err := client.Dial(ctx, c.clientConfig())
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(s.ended)
		defer at.Close()
		for i := 0; ctx.Err() == nil; i++ {
			r, err := at.Submit(ctx, fmt.Appendf(nil, "customer %d", i))
			if err != nil {
				continue
			}
			select {
			case s.results <- r.Epoch:
			default: // nobody looks now
			}
		}
	}()
	t.Cleanup(s.stop)
	return s
}

func (s *customer) stop() {
	s.end()
	<-s.ended
}

// served waits until the client has some results of an epoch.
func (c *cluster) served(s *customer, epoch uint32) {
	c.t.Helper()
	limit := time.After(patience)
	for count := 0; count < 10; {
		select {
		case e := <-s.results:
			if e == epoch {
				count++
			}
		case <-limit:
			c.t.Fatalf("the client has %d results of epoch %d", count, epoch)
		}
	}
}

// says waits until prime status of a replica says something.
func (c *cluster) says(id int, what string) {
	c.t.Helper()
	wait.Within(c.t, patience, func() error {
		if r := prime(c.t, nil, "status", "--dir", c.DirOf(id)); !strings.Contains(r.Out, what) {
			return fmt.Errorf("r%d does not say %q:\n%s%s", id, what, r.Out, r.Err)
		}
		return nil
	})
}

// TestReset: replicas that remember nothing all lose power under load. They begin anew by themselves, and
// their clients go on. So it is when only a quorum, or one more than the cluster can do without, has
// forgotten the epoch.
func TestReset(t *testing.T) {
	c := newCluster(t, "--storage", "ephemeral", "--reset", "automatic")
	c.Start(1, 2, 3, 4)
	s := c.serve()
	c.served(s, 1)
	epoch := uint32(1)
	for _, victims := range [][]int{{1, 2, 3, 4}, {2, 3, 4}, {1, 3}} {
		c.Kill(victims...)
		c.Start(victims...)
		epoch++
		c.served(s, epoch)
		c.WaitEpoch(epoch, c.IDs...)
	}
	s.stop()
	c.agree(20, 1, 2, 3, 4)
}

// TestEphemeralReplicaRejoins: restarting one replica at a time keeps the state, with and without resets. A second
// restart of one replica has to wait.
func TestEphemeralReplicaRejoins(t *testing.T) {
	for _, policy := range []string{"forbidden", "automatic"} {
		t.Run(policy, func(t *testing.T) {
			c := newCluster(t, "--storage", "ephemeral", "--reset", policy,
				replicasSubmit)
			c.Start(1, 2, 3, 4)
			for i := 1; i <= 4; i++ {
				must(t, "submit", "--dir", c.DirOf(i), "kept")
				c.agree(uint64(i), 1, 2, 3, 4)
				c.Kill(i)
				c.Start(i)
				c.WaitEpoch(uint32(i+1), c.IDs...)
			}
			must(t, "submit", "--dir", c.DirOf(4), "kept")
			c.agree(5, 1, 2, 3, 4)
			c.Kill(4)
			c.Spawn(4)
			c.says(4, "r4 rotated its session key recently")
			must(t, "submit", "--dir", c.DirOf(1), "without r4")
		})
	}
}

// TestForgottenCluster: without a policy, ephemeral replicas that have all restarted wait, and name the remedy.
func TestForgottenCluster(t *testing.T) {
	c := newCluster(t, "--storage", "ephemeral")
	c.Start(1, 2, 3, 4)
	must(t, "submit", "--dir", c.Dir, "forgotten")
	c.Kill(1, 2, 3, 4)
	for i := 1; i <= 4; i++ {
		c.Spawn(i)
	}
	c.says(1, `add reset = "automatic" to each replica's cluster.toml`)
	c.Kill(1, 2, 3, 4)
	for i := 1; i <= 4; i++ {
		file := filepath.Join(c.DirOf(i), config.ClusterFile)
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text = []byte(strings.Replace(string(text), "\n[limits]", "\nreset = \"operator\"\n[limits]", 1))
		if err := os.WriteFile(file, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, i := range []int{1, 2, 3} {
		c.Spawn(i)
	}
	for i := 1; i <= 3; i++ {
		c.says(i, "enough replicas have lost their state, and 0 of 1 operators")
	}
	if r := c.Change(c.DirOf(1), "--survivors"); r.Code != 0 || r.Out != "epoch 2 is running with empty state\n" {
		t.Error(r)
	}
	c.WaitReady(1, 2, 3)
	c.Start(4) // it has missed all of that
	r := c.Change(c.DirOf(1), "--survivors")
	if r.Code != 1 || !strings.Contains(r.Err, "epoch 2 may still be able to continue") {
		t.Errorf("a cluster that runs: %v", r)
	}
	must(t, "submit", "--dir", c.Dir, "new")
	place := c.agree(1, 1, 2, 3, 4)
	text := must(t, "watch", "--dir", c.DirOf(1), "--from", "1", "--count", fmt.Sprint(place.Delivered))
	if place.Epoch != 2 || strings.Contains(text, "forgotten") {
		t.Errorf("epoch %d: %s", place.Epoch, text)
	}
}
