package hosts

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// TestSlowLinkToOnePeer makes the packets from r1's machine to r2's wait in a local queue, where they occupy their
// socket's send buffer. The queue hardly drains, so with a shared buffer, r1 or its overlay node would reach no peer.
func TestSlowLinkToOnePeer(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, l := range []links{direct, overlay} {
		t.Run(string(l), func(t *testing.T) {
			n := connect(t)
			c := n.start(t, l)
			c.submitLarge(1) // opens the links' windows
			tc := exec.Command("tc", "-batch", "-")
			tc.Stdin = strings.NewReader(fmt.Sprintf(`qdisc add dev a root handle 1: htb
class add dev a parent 1: classid 1:2 htb rate 1kbit quantum 1500
filter add dev a parent 1: protocol ip u32 match ip dst %s flowid 1:2
`, machines[1].address))
			if err := n.hosts[0].in(tc.Run); err != nil {
				t.Skipf("this machine cannot shape traffic with tc, htb and u32: %v", err)
			}
			c.submitLarge(1)
			c.submitAt(1, 3, 4)
		})
	}
}

// submitLarge submits 1 MB of updates at a replica, and waits until all are executed.
func (c *cluster) submitLarge(id int) {
	c.t.Helper()
	var outcomes []update
	for range 100 {
		outcomes = append(outcomes, c.send(id, 10_000))
	}
	for _, outcome := range outcomes {
		c.executed(id, outcome)
	}
}
