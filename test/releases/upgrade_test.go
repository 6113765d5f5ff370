package releases

import (
	"fmt"
	"testing"
)

// TestUpgrade: while a client of an earlier release submits, every replica gets this release's program, one at a time.
// Nothing that was acknowledged is lost, and all replicas have the same stream, also when operators then change the
// cluster, to today's rules if it has others. The same holds if half of them get it and go back to release 1; release 2
// refuses a log that today's program has written to.
func TestUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, from := range []*release{release1, release2} {
		for _, k := range []int{0, 1} {
			for _, back := range []bool{false, true} {
				if back && from == release2 {
					continue
				}
				t.Run(fmt.Sprintf("%s/k=%d/back=%t", from.name, k, back), func(t *testing.T) {
					if (k > 0 || back) && !every() {
						t.Skip(onlyEvery)
					}
					upgrade(t, from, k, back)
				})
			}
		}
	}
}

// upgrade replaces a release's program at all replicas, or at half of them for a while.
func upgrade(t *testing.T, from *release, k int, back bool) {
	c := newCluster(t, from, "--k", fmt.Sprint(k))
	c.start(from, c.all...)
	client := c.client(from, 4, 100)
	client.more(50)
	steps := []*release{today}
	some := c.all
	if back {
		steps, some = []*release{today, from}, c.all[:len(c.all)/2]
	}
	for _, r := range steps {
		for _, id := range some {
			c.stop(id)
			if !back {
				c.install(id)
			}
			client.more(20)
			c.start(r, id)
			c.reach(id, c.status(id%len(c.all)+1).Ordinal)
			client.more(20)
		}
	}
	if !back {
		c.renew()
		client.more(50)
	}
	all := client.end()
	c.check(all)
	t.Logf("%d updates were acknowledged and are there; the longest time without one: %v", len(all), longestGap(all))
}
