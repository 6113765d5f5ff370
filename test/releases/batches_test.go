package releases

import (
	"crypto/ed25519"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestSigningClients: clients of every release sign their updates for a cluster with batches. Today's client sends
// batches, across the crash of a replica.
func TestSigningClients(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, r := range released {
		r.program(t, "client") // before there is load
	}
	c := newCluster(t, today, "--auth", "client")
	c.start(today, c.all...)
	var acknowledged []update
	for i, r := range released {
		old := c.client(r, 4, 100+i)
		old.more(50)
		acknowledged = append(acknowledged, old.end()...)
	}
	batching := c.client(today, 30, 300)
	batching.more(200)
	c.kill(2)
	c.start(today, 2)
	batching.more(200)
	c.check(append(acknowledged, batching.end()...))
}

// TestSigningClientAcrossUpgrade: today's client signs for replicas of an earlier release, for a mixture of both, and
// then under the newest rules.
func TestSigningClientAcrossUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, r := range []*release{release4, release5, release6, release7} {
		t.Run(r.name, func(t *testing.T) {
			c := newCluster(t, r, "--auth", "client")
			c.start(r, c.all...)
			client := c.client(today, 8, 100)
			client.more(100)
			c.roll(client, c.all...)
			c.finishUpgrade(client)
		})
	}
}

var costPairs = flag.Int("cost-pairs", 0, "number of pairs of runs in TestSignedCost")

// TestSignedCost compares today's signed updates with release 4's unsigned ones, each through its own Go client. It
// prints figures and asserts none, and needs an idle Linux machine.
func TestSignedCost(t *testing.T) {
	if *costPairs == 0 {
		t.Skip("a measurement: run it with -cost-pairs 5 -v")
	}
	for _, r := range []*release{release4, today} {
		r.program(t, "load") // before any measurement
	}
	for _, l := range []closedLoop{{8, 50, 60_000}, {400, 1, 40_000}} {
		t.Run(fmt.Sprint(l.clients, "x", l.outstanding), func(t *testing.T) {
			var rates, costs []float64
			for range *costPairs {
				oldRate, oldCost := l.measure(t, release4, "replica")
				rate, cost := l.measure(t, today, "client")
				t.Logf("unsigned %.0f/s, %.0f µs; signed %.0f/s, %.0f µs", oldRate, oldCost, rate, cost)
				rates, costs = append(rates, rate/oldRate), append(costs, cost/oldCost)
			}
			slices.Sort(rates)
			slices.Sort(costs)
			t.Logf("median ratios: throughput %.2f, CPU time %.2f", rates[len(rates)/2], costs[len(costs)/2])
		})
	}
}

// closedLoop is the arguments of testdata/load.
type closedLoop struct{ clients, outstanding, updates int }

// measure returns the updates per second of a new cluster with listed clients, and the CPU time of each.
func (l closedLoop) measure(t *testing.T, r *release, auth string) (perSecond, microseconds float64) {
	c := newCluster(t, r, "--auth", auth)
	c.application("echo")
	var keys []string
	for i := range l.clients {
		keys = append(keys, fmt.Sprintf(`"%x"`, ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32d", i)).Public()))
	}
	args := []string{filepath.Join(c.dir, "cluster.toml"), fmt.Sprint(l.clients), fmt.Sprint(l.outstanding),
		fmt.Sprint(l.updates)}
	anyClient := regexp.MustCompile(`(?m)^clients = .*any.*$`)
	for _, id := range c.all {
		file := filepath.Join(c.folder(id), "cluster.toml")
		text, err := os.ReadFile(file)
		if err != nil || !anyClient.Match(text) {
			t.Fatalf("cannot list the clients in %s: %v", file, err)
		}
		text = anyClient.ReplaceAll(text, []byte("clients = ["+strings.Join(keys, ", ")+"]"))
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		c.running[id] = spawn(t, r.program(t, "prime"), "run", "--dir", c.folder(id))
		args = append(args, fmt.Sprint(c.running[id].Cmd.Process.Pid))
	}
	defer c.kill(c.all...)
	for _, id := range c.all {
		c.ready(id)
	}
	out, err := buildCommand(".", r.program(t, "load"), args...).CombinedOutput()
	if _, bad := fmt.Sscan(string(out), &perSecond, &microseconds); err != nil || bad != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return perSecond, microseconds
}
