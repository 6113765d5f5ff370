package releases

import (
	"regexp"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// TestGoingBack: under rules 1 both releases go on with folders in which today's program has written every kind of
// record: a beginning, inputs, starts after a stop and after a crash, and images.
func TestGoingBack(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, to := range []*release{release1, release2} {
		t.Run(to.name, func(t *testing.T) {
			if to == release2 && !every() {
				t.Skip(onlyEvery)
			}
			c := newCluster(t, release1)
			c.set("checkpoint_ordinals", "64")
			var acknowledged []update
			submit := func(count int) {
				client := c.client(release1, 1, 1000) // one at a time, so that each update has an ordinal
				client.more(count)
				acknowledged = append(acknowledged, client.end()...) // replicas that stop would wait for it
			}
			life := func(updates int, end func(...int)) {
				c.start(today, c.all...)
				submit(updates)
				end(c.all...)
			}
			life(3, c.stop)
			life(3, c.kill)
			life(3, c.stop)
			c.start(to, c.all...) // before an image hides these starts
			// Nothing tells when an image is on disk, and a release that cannot read one begins with the first input.
			for tries := 0; !c.beganWithImage(); tries++ {
				if tries == 5 {
					t.Fatalf("%s does not go on from the images of today's program", to.name)
				}
				c.stop(c.all...)
				life(80, c.stop)
				c.start(to, c.all...)
			}
			submit(3)
			c.check(acknowledged)
		})
	}
}

// beganWithImage reports whether a replica that runs has said that it went on from an image in its log.
func (c *replicas) beganWithImage() bool {
	said := regexp.MustCompile(`has run before and continues.* from_ordinal=[1-9]`).MatchString
	return slices.ContainsFunc(c.all, func(id int) bool { return slices.ContainsFunc(c.running[id].Lines(), said) })
}

// TestGoingBackUnderRules2: release 2 does not read today's logs, but a replica goes back to it with a new key and the
// state of the others, while these still run release 2.
func TestGoingBackUnderRules2(t *testing.T) {
	if !every() {
		t.Skip(onlyEvery)
	}
	const id = 2
	c := newCluster(t, release2)
	c.start(release2, c.all...)
	client := c.client(release2, 4, 100)
	client.more(20)
	c.stop(id)
	c.start(today, id)
	client.more(20)
	c.reach(id, c.status(1).Ordinal)
	c.stop(id)
	release2.prime(t, "recover", "--dir", c.folder(id))
	c.running[id] = spawn(t, release2.program(t, "prime"), "run", "--dir", c.folder(id))
	proctest.WaitReady(c.running[id])
	client.more(20)
	c.stop(3) // from now on nothing is ordered without the one that went back
	c.watch(4)
	client.more(20)
	c.check(client.end())
}
