package succession

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// Operators sign a forced reconfiguration while half of six replicas are down. Those return, every replica refuses the
// change, and it expires. One Byzantine replica has kept it. That must not make correct replicas follow it, not even
// when their links fail for a few seconds.
//
//make:test-long
func TestAbandonedForcedChangeIsNeverFollowed(t *testing.T) { abandonChange(t, true) }

// The same holds for an ordinary change to a smaller f that was signed, and expired without being decided.
//
//make:test-long
func TestAbandonedOrdinaryChangeIsNeverFollowed(t *testing.T) { abandonChange(t, false) }

func abandonChange(t *testing.T, forced bool) {
	run(t, func(t *testing.T, c cluster) {
		conn, anchor := c.Client(), c.Config()
		c.add(conn, 5)
		c.WaitConverged()
		change := manage.Change{Survivors: forced, Valid: time.Minute, Edits: sized(0, 1)}
		if !forced {
			change.Remove = []int{4, 5, 6}
		}
		for id := 4; forced && id <= 6; id++ {
			c.Kill(id)
		}
		manager, d := c.sign(change)
		for id := 4; forced && id <= 6; id++ {
			c.Restart(id)
		}
		c.add(conn, 5)
		if c.WaitConverged(); forced {
			if _, err := manager.Submit(t.Context(), changeFile); err == nil { // this sends the change to every replica
				t.Fatal("a cluster that is alive has accepted a forced reconfiguration")
			}
		}
		vtime.Elapse(2 * time.Minute)
		acknowledged := c.add(conn, 40)

		c.claim(3, d)
		c.Isolate(1, 2)
		vtime.Elapse(10 * time.Second)
		c.Heal()
		c.wantFirstEpoch(1, 2, 4, 5, 6)
		search := succession.Search{Dialer: operator.Dialer{}, Anchor: anchor, Operators: &d.Change.Operators}
		if found, _ := search.Next(t.Context()); found != nil {
			t.Error("commands and overlay nodes follow the change")
		}
		vtime.Elapse(20 * time.Second)
		c.wantCount(conn, acknowledged)
		c.Kill(3)
	}, primetest.WithSize(1, 1))
}

// Operators sign the manual's forced change, which replaces r3 and r4 and keeps f = 1, and start the new machines from
// the signed file. The lost replicas return, so the change is refused and expires, but the new machines keep waiting.
// They are correct, and must not turn the word of the one Byzantine replica into that of f+1.
//
//make:test-long
func TestSpareDoesNotConfirmAbandonedChange(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		conn := c.Client()
		c.add(conn, 5)
		c.WaitConverged()
		c.Kill(3)
		c.Kill(4)
		manager, d := c.sign(manage.Change{Survivors: true, Valid: 30 * time.Second,
			Edits: config.Edits{Replace: []config.Replica{c.newSpare(3), c.newSpare(4)}}})
		c.startSpare(3, d)
		c.startSpare(4, d)

		c.Restart(3)
		c.Restart(4)
		c.add(conn, 5)
		c.WaitConverged()
		if _, err := manager.Submit(t.Context(), changeFile); err == nil || d.Change.Next.F != 1 {
			t.Fatalf("the change, to f = %d, was not refused: %v", d.Change.Next.F, err)
		}
		vtime.Elapse(40 * time.Second)
		acknowledged := c.add(conn, 40)

		c.claim(2, d)
		vtime.Elapse(5 * time.Second)
		c.Isolate(4)
		vtime.Elapse(10 * time.Second)
		c.Heal()
		c.wantFirstEpoch(1, 3, 4)
		vtime.Elapse(20 * time.Second)
		c.wantCount(conn, acknowledged)
		c.Kill(2)
	})
}
