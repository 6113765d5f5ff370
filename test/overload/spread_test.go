package overload_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

const (
	// fullWindow is the most updates that one key can have pending.
	fullWindow = 1024
	// originRate is how many updates per second one of four replicas may introduce at 10 Mbit/s.
	originRate = 820
	// spreadingTime is the time until a client with a full window uses all replicas.
	spreadingTime = 4 * time.Second
)

// admittedIn waits, and returns how many updates each replica has admitted meanwhile.
func (c *sites) admittedIn(d time.Duration) (counts []int, p period) {
	from, counts := time.Now(), make([]int, c.n)
	for i, r := range c.replicas {
		counts[i] = -int(r.Status().Admission.Admitted)
	}
	vtime.Elapse(d)
	for i, r := range c.replicas {
		counts[i] += int(r.Status().Admission.Admitted)
	}
	return counts, since(from)
}

// addLightClient connects a further client, with the payload of the heavy ones.
func (c *sites) addLightClient(home int) {
	cfg := client.FromCluster(c.files.Config, c.keys[maxClientKeys-home])
	cfg.Home, c.light.payload = home, c.heavy.payload
	c.light.clients = append(c.light.clients, testcluster.Dial(c.t, cfg))
}

func (c *sites) wantNoFailures(from time.Time) {
	c.running.Wait()
	if errs := slices.Concat(c.heavy.begunIn(since(from)), c.light.begunIn(since(from))).errors(); len(errs) > 0 {
		c.t.Errorf("%d calls failed, the first with: %v", len(errs), errs[0])
	}
}

// TestSpreadingLasts also checks that no trial moves the client, which would then send each update twice.
//
//make:test-long
func TestSpreadingLasts(t *testing.T) {
	runSites(t, faultFree(t, "clients=1 for=30s"), func(c *sites) {
		from := time.Now()
		c.keepOutstanding(&c.heavy, fullWindow, from.Add(spreadingTime+c.plan.duration))
		vtime.Elapse(spreadingTime)
		dropped := c.counts.Dropped.Load()
		admitted, p := c.admittedIn(c.plan.duration)
		executed, copies := len(c.heavy.endedIn(p)), int(c.counts.Dropped.Load()-dropped)/c.n
		c.t.Logf("%.0f/s; admitted %v; %d copies", c.heavy.throughput(p), admitted, copies)
		if c.heavy.throughput(p) < 2*originRate || copies > executed/100 {
			c.t.Error("want twice the rate of one replica, and at most 1% of copies")
		}
		others := slices.Delete(admitted, 1, 2) // r2 is home
		if float64(slices.Max(others)) > 0.52*originRate*p.length().Seconds() {
			c.t.Error("want at most half of the rate, and a burst, at each other replica")
		}
		c.wantNoFailures(from)
	})
}

// TestSpreadingResumesInANewEpoch: all replicas end their sessions while they have spread updates.
//
//make:test-long
func TestSpreadingResumesInANewEpoch(t *testing.T) {
	runSites(t, faultFree(t, "clients=1 for=3s"), func(c *sites) {
		from := time.Now()
		c.keepOutstanding(&c.heavy, fullWindow, from.Add(5*spreadingTime+c.plan.duration))
		vtime.Elapse(spreadingTime)
		c.change(manage.Change{Edits: config.Edits{AddClients: [][32]byte{publicKey(client.NewKey())}}})
		vtime.Elapse(2 * spreadingTime) // after a second pause, the client needs 3 s to become heavy again
		admitted, p := c.admittedIn(c.plan.duration)
		c.t.Logf("%.0f/s from %v on; admitted %v", c.heavy.throughput(p), p.from.Sub(from), admitted)
		if c.heavy.throughput(p) < 2*originRate {
			c.t.Error("want twice the rate of one replica")
		}
		c.wantNoFailures(from)
	})
}

// TestSpreadingLeavesOthersTheirShare has a key at another replica that needs more than half of that replica's rate.
// Its few outstanding calls never fill the admission window, so the fair queue does not protect it.
//
//make:test-long
func TestSpreadingLeavesOthersTheirShare(t *testing.T) {
	for name, homes := range map[string][]int{"one": {4}, "all": {1, 3, 4}} {
		t.Run(name, func(t *testing.T) {
			runSites(t, faultFree(t, "clients=1 for=10s"), func(c *sites) {
				for _, home := range homes {
					c.addLightClient(home)
				}
				from := time.Now()
				until := from.Add(2*spreadingTime + c.plan.duration)
				c.keepOutstanding(&c.light, 256*len(homes), until)
				vtime.Elapse(spreadingTime)
				c.keepOutstanding(&c.heavy, fullWindow, until)
				vtime.Elapse(spreadingTime)
				admitted, p := c.admittedIn(c.plan.duration)
				each := c.light.throughput(p) / float64(len(homes))
				c.t.Logf("%.0f/s, and %.0f/s for each other key; admitted %v", c.heavy.throughput(p), each, admitted)
				if each < originRate/2 || c.heavy.throughput(p) < 1.5*originRate {
					c.t.Error("want half of a replica's rate for each other key, and 1.5 rates for the heavy one")
				}
				c.wantNoFailures(from)
			})
		})
	}
}

// TestSeveralSpreadingClients has keys with full windows at other homes, which together could take the rate of r4.
// An ordinary key needs more than half of that rate. Three saturated homes slow the whole cluster down.
//
//make:test-long
func TestSeveralSpreadingClients(t *testing.T) {
	for name, homes := range map[string][]int{"two": {2, 3}, "three": {1, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			runSites(t, faultFree(t, "clients=1 for=8s"), func(c *sites) {
				c.addLightClient(4)
				c.heavy.clients = nil
				for i, home := range homes {
					cfg := client.FromCluster(c.files.Config, c.keys[c.n+1+i])
					cfg.Home = home
					c.heavy.clients = append(c.heavy.clients, testcluster.Dial(c.t, cfg))
				}
				from := time.Now()
				until := from.Add(spreadingTime + c.plan.duration)
				c.keepOutstanding(&c.light, 256, until)
				c.keepOutstanding(&c.heavy, fullWindow*len(homes), until)
				vtime.Elapse(spreadingTime)
				admitted, p := c.admittedIn(c.plan.duration)
				heavy, ordinary := c.heavy.throughput(p), c.light.throughput(p)
				c.t.Logf("%.0f/s, and %.0f/s for the ordinary key; admitted %v", heavy, ordinary, admitted)
				most := originRate * (p.length() + time.Second).Seconds() // with a replica's burst
				if spread := float64(admitted[3]) - ordinary*p.length().Seconds(); spread > most/2 {
					c.t.Errorf("the other keys take %.0f updates at r4, want at most half of %.0f", spread, most)
				}
				if ordinary < originRate/4 || heavy < float64(len(homes)*originRate) {
					c.t.Error("want a quarter of the rate for the ordinary key, and spreading by the others")
				}
				if float64(slices.Max(admitted)) > most {
					c.t.Error("want at most the rate, and a burst of one second, at each replica")
				}
				c.wantNoFailures(from)
			})
		})
	}
}

// TestSpreadingBesideAFaultyReplica cuts a replica off once it has a share of the client's updates.
//
//make:test-long
func TestSpreadingBesideAFaultyReplica(t *testing.T) {
	const retry = 2 * time.Second
	for name, cutFrom := range map[string][]int{"silent": {0}, "dropping": {1, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			runSites(t, faultFree(t, "clients=1 for=20s"), func(c *sites) {
				from := time.Now()
				c.keepOutstanding(&c.heavy, fullWindow, from.Add(spreadingTime+c.plan.duration))
				vtime.Elapse(spreadingTime)
				for _, host := range cutFrom {
					c.host(4).ChangePath(c.host(host), func(p *memnet.Path) { p.DownUntil = time.Now().Add(time.Hour) })
				}
				cut := time.Now()
				c.wantNoFailures(from)
				slow := c.heavy.where(func(one call) bool { return one.length() > retry && one.to.After(cut) })
				after := period{cut.Add(2 * retry), cut.Add(c.plan.duration)}
				c.t.Logf("%d slow calls, and then %.0f/s", len(slow), c.heavy.throughput(after))
				if len(slow) == 0 || len(slow) > fullWindow/2 || c.heavy.throughput(after) < 1.8*originRate {
					c.t.Error("want one share of slow calls, and then 1.8 times the rate of one replica")
				}
				for _, one := range slow {
					if one.from.After(cut.Add(retry)) || one.length() > 2*retry {
						c.t.Fatalf("a call began %v after the fault, and took %v", one.from.Sub(cut), one.length())
					}
				}
			})
		})
	}
}

// TestBoundBesideASpreadingClient judges the clients of the other correct replicas, when an attack begins while a key
// with a full window spreads its updates over them. The two clients share the load of three replicas, so each has 90%
// of the published load.
//
//make:test-long
func TestBoundBesideASpreadingClient(t *testing.T) {
	for _, attack := range []string{"delay-and-abstain", "withhold"} {
		t.Run(attack, func(t *testing.T) {
			runSites(t, faultFree(t, "clients=2 load=0.6 for=12s attack="+attack), func(c *sites) {
				var v verdict
				spreader := callers{payload: c.heavy.payload}
				c.addLightClient(c.correct[1]) // the two heavy clients have the other correct homes
				last := len(c.light.clients) - 1
				spreader.clients, c.light.clients = c.light.clients[last:], c.light.clients[:last]
				c.preparePublishedLoad()
				c.offer(c.plan.earlyLoad*c.published, 4*time.Second)
				c.readBound(&v)
				c.keepOutstanding(&spreader, fullWindow, time.Now().Add(spreadingTime+c.plan.duration))
				_, before := c.admittedIn(spreadingTime)
				if rate := spreader.throughput(period{before.to.Add(-time.Second), before.to}); rate < 1.5*originRate {
					c.t.Fatalf("the key has only %.0f/s before the attack", rate)
				}
				all := c.heavy.begunIn(c.attackUnderLoad(&v))
				c.t.Logf("ratio %.2f, median %v", c.judge(&v, all, 0), all.median())
			})
		})
	}
}
