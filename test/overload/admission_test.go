package overload_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// runFour runs a long test on four replicas. The updates of the heavy clients have the given size.
func runFour(t *testing.T, preset config.Preset, b bottleneck, size int, test func(*cluster)) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, cell{4, preset, config.AuthClient, b}, 0, func(c *cluster) {
		c.heavy.payload = make([]byte, size)
		test(c)
	})
}

// The links carry about 80 updates per second.
//
//make:test-long
func TestClusterRecoversFromABurst(t *testing.T) {
	runFour(t, config.PresetWAN, linkBound, 16<<10, func(c *cluster) {
		c.offerUntilEnded(40, c.offer(200, 15*time.Second))
		c.offer(40, 15*time.Second)
		late := c.offer(40, 5*time.Second)
		c.offerUntilEnded(40, late)
		if all := c.heavy.begunIn(late); len(all.errors()) > 0 || all.median() > 2*time.Second {
			c.t.Errorf("%d of %d later updates failed, and the median is %v", len(all.errors()), len(all), all.median())
		}
	})
}

// The initial windows of all replicas together hold 2.3 s of work. Only the first burst may fill them.
func TestRepeatedBurstsKeepQueuesShort(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	// The replicas submit, because a client would limit a burst.
	run(t, cell{4, config.PresetLAN, config.AuthReplica, applicationBound}, 0, func(c *cluster) {
		for round := range 3 {
			for _, r := range c.replicas {
				for range 64 {
					c.running.Go(func() {
						if _, err := r.Submit(c.ctx, nil); err != nil {
							c.t.Error(err)
						}
					})
				}
			}
			vtime.Elapse(100 * time.Millisecond)
			inFlight := 0
			for _, r := range c.replicas {
				inFlight += r.Status().Admission.InFlight
			}
			work := time.Duration(inFlight) * c.resources(1).execute
			if filled := work > 2*time.Second; filled != (round == 0) {
				c.t.Errorf("burst %d: %v of work is in flight", round, work)
			}
			vtime.Elapse(10 * time.Second)
		}
	})
}

// checkLightClient checks that 70 % of the light client's calls are prompt during an overload, and that none fails.
func (c *cluster) checkLightClient(rate float64) {
	c.offer(rate, 8*time.Second)
	c.probe(10 * time.Second)
	p := c.offer(rate, 10*time.Second)
	for c.light.pending(p) {
		vtime.Elapse(100 * time.Millisecond)
	}
	all := c.light.begunIn(p)
	late := slices.DeleteFunc(slices.Clone(all), func(one call) bool { return one.length() < c.lightLimit() })
	if len(all.errors()) > 0 || len(late) > len(all)*3/10 {
		c.t.Errorf("of the light client's %d updates, %d failed and %d were late", len(all), len(all.errors()), len(late))
	}
}

//make:test-long
func TestOneBusyClientDoesNotStarveAnother(t *testing.T) {
	runFour(t, config.PresetWAN, linkBound, 16<<10, func(c *cluster) {
		c.heavy.clients = c.heavy.clients[:1]
		c.checkLightClient(200)
	})
}

func TestLightClientBesideASaturatedApplication(t *testing.T) {
	runFour(t, config.PresetLAN, applicationBound, 100, func(c *cluster) { c.checkLightClient(333) })
}

// 48 keys exhaust the reserve. An equal share is 2.3 updates per second, and the light client submits one.
//
//make:test-long
func TestLightClientAmongManyKeys(t *testing.T) {
	runFour(t, config.PresetWAN, applicationBound, 100, func(c *cluster) {
		for i := len(c.heavy.clients); i < 48; i++ {
			c.heavy.clients = append(c.heavy.clients, c.files.Dial(i%c.n+1))
		}
		from := time.Now()
		for range 60 {
			c.begin(&c.light, 1)
			c.offer(333, time.Second)
		}
		for c.light.outstanding() > 0 {
			c.offer(333, time.Second)
		}
		all := c.light.begunIn(since(from))
		served := c.heavy.throughput(since(from)) + c.light.throughput(since(from))
		if served < 0.9*111 { // the places that are held for refused keys must not leave the application idle
			c.t.Errorf("%.0f updates per second succeeded, of a capacity of 111", served)
		}
		var longest time.Duration
		for _, one := range all {
			longest = max(longest, one.length())
		}
		c.t.Logf("light client: median %v, longest %v; all clients: %.0f/s", all.median(), longest, served)
		if most := 2 * c.lightLimit(); all.median() > most { // it waits for its turn, and then for its result
			c.t.Errorf("the light client's median is %v, want at most %v", all.median(), most)
		}
		if errs := all.errors(); len(errs) > 0 {
			c.t.Errorf("%d of the light client's %d calls failed, the first with: %v", len(errs), len(all), errs[0])
		}
	})
}

// An import of 12.5 MiB waits only for limits.origin_rate.
//
//make:test-long
func TestGreedyClientDoesNotDelayOthersUnderPacing(t *testing.T) {
	runFour(t, config.PresetWAN, applicationBound, 64<<10, func(c *cluster) {
		from := time.Now()
		c.begin(&c.heavy, 200)
		c.probe(15 * time.Second)
		vtime.Elapse(45 * time.Second)
		if errs := c.heavy.begunIn(since(from)).errors(); len(errs) > 0 {
			c.t.Errorf("%d updates of the import failed, the first with: %v", len(errs), errs[0])
		}
		for _, one := range c.light.begunIn(since(from)) {
			if one.err != nil || one.length() > 5*time.Second {
				c.t.Fatalf("a small update ended after %v: %v", one.length(), one.err)
			}
		}
	})
}
