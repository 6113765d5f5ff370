package hosts

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/server/node"
)

// TestSlowLinkThenCrash lets r2 fall far behind on a slow link. Its peers must not add fragments of the requests that
// wait for that link. Then r4 is killed, so that the quorum needs r2, and the service must resume.
//
// The links use TLS, because datagrams do not adapt to so low a rate unless network.rate_bits is set.
func TestSlowLinkThenCrash(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := connect(t).start(t, overTLS)
	limitLinkToR2(t, "400kbit")
	fragments := func() uint64 { return c.status(1).Repair.SentParts + c.status(3).Repair.SentParts }
	// Fragments should stop at a lag of 32 ordinals. From about 70 on, no replica would send any.
	c.loadUntilR2Lags(54)
	before := fragments()
	c.loadUntilR2Lags(70)
	if added := fragments() - before; added > 0 {
		t.Errorf("%d fragments were added to the standing queues, after %d earlier ones", added, before)
	}
	c.running[3].Kill()
	limitLinkToR2(t, "6mbit") // shortens the test
	c.submitAt(1, 2, 3)
}

// loadUntilR2Lags submits up to 1.3 Mbit/s at r1 and r3, until r2 is so many ordinals behind.
func (c *cluster) loadUntilR2Lags(ordinals uint64) {
	c.t.Helper()
	pace, deadline := time.Tick(200*time.Millisecond), time.Now().Add(patience)
	for c.status(1).Executed < c.status(2).Executed+ordinals {
		if now := <-pace; now.After(deadline) {
			c.t.Fatalf("r1 does not get %d ordinals ahead of r2", ordinals)
		}
		first, second := c.send(1, 16<<10), c.send(3, 16<<10)
		c.executed(1, first)
		c.executed(3, second)
	}
}

// limitLinkToR2 sets the rate of the switch port of r2's machine.
func limitLinkToR2(t *testing.T, rate string) {
	t.Helper()
	args := strings.Fields("qdisc replace dev b-b1 root tbf burst 4k limit 32k rate " + rate)
	if out, err := exec.Command("tc", args...).CombinedOutput(); err != nil {
		t.Skipf("this machine cannot shape traffic with tc and tbf: %v\n%s", err, out)
	}
}

func (c *cluster) status(id int) (s node.Status) {
	c.t.Helper()
	text, err := c.clients[id-1].Status(c.t.Context())
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err != nil {
		c.t.Fatalf("the status of r%d: %v", id, err)
	}
	return s
}
