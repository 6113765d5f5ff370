package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestOverruledBeforeTheProcessAttaches: r4 is outvoted while r3 is down, and its operator stops it. r3 returns and
// completes the quorum. After its restart, r4 learns of that quorum before its application has attached. It must stop
// at most once, and then install the quorum's state (docs/operate/recover-cluster.md#one-replica-was-overruled).
//
//make:test-long
//make:test-virtual at_once
func TestOverruledBeforeTheProcessAttaches(t *testing.T) {
	for name, delay := range map[string]time.Duration{"at once": 0, "after a second": time.Second} {
		t.Run(name, func(t *testing.T) {
			vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) { checkLateOverruling(t, delay) })
		})
	}
}

func checkLateOverruling(t *testing.T, attachAfter time.Duration) {
	c, apps := startPairs[savedHeadcount](t, newPlan(t, 1, 0, frequentCheckpoints(config.NewestRules)))
	c.submit(0, 1, 2, 3)
	vtime.Elapse(time.Second)
	c.stop(2)
	apps[3].count.Add(100)                            // the bug
	c.submitUntil(c.all[0].Status().Executed/8*8 + 8) // the next checkpoint
	vtime.Elapse(2 * time.Second)
	if s := c.all[3].Status(); s.Votes == nil || !s.Votes.Differ {
		t.Fatalf("r4 is not disputed: %+v", s.Votes)
	}
	c.stop(3)
	c.pair(2, &apps[2])
	vtime.Elapse(10 * time.Second)

	var err error
	for range 10 { // as systemd does
		c.openSocket(3)
		vtime.Elapse(attachAfter)
		c.serve(3, new(savedHeadcount), app.Position{})
		vtime.Elapse(20 * time.Second)
		if err = c.all[3].Err(); err == nil {
			break
		}
		t.Logf("%.200v", err)
	}
	if err != nil {
		t.Fatalf("r4 has stopped after each of ten starts; it advises to replace the replica: %t",
			strings.Contains(err.Error(), "replace the replica"))
	}
	if h := c.all[3].Status().Health; h.Condition != prime.HealthOK {
		t.Fatalf("r4: %+v", h)
	}
	c.submit(3)
}
