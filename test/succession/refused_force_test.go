package succession

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// Operators sign a forced change that keeps f = 1. Lost replicas return, every replica refuses the change, and the
// cluster continues. A Byzantine replica has kept the change, and submits it to r1 while that replays its log.
func TestRefusedForcedChangeStaysRefusedDuringReplay(t *testing.T) { replayRefusedChange(t, 1, false) }

// The same holds for a replica that starts without its state, as in every rejuvenation.
func TestRefusedForcedChangeStaysRefusedAfterDiskLoss(t *testing.T) { replayRefusedChange(t, 1, true) }

// It also holds for r4, which was down throughout, and returns with exactly the state that the change names.
func TestRefusedForcedChangeIsRefusedByLateReplica(t *testing.T) { replayRefusedChange(t, 4, false) }

func replayRefusedChange(t *testing.T, target int, wiped bool) {
	run(t, func(t *testing.T, c cluster) {
		conn := c.Client()
		c.add(conn, 5)
		c.keepOnly(3)
		manager, d := c.sign(manage.Change{Survivors: true, Absent: []int{4}, Edits: sized(1, 0)})
		for id := 4; id <= 6; id++ {
			if id != target {
				c.Restart(id)
			}
		}
		acknowledged := c.add(conn, 40)
		c.WaitConverged()
		if _, err := manager.Submit(t.Context(), changeFile); err == nil || d.Change.Next.F != 1 {
			t.Fatalf("the change, to f = %d, was not refused: %v", d.Change.Next.F, err)
		}
		if c.Kill(target); wiped {
			c.LoseDisk(target)
		}
		defer vfs.Intercept(c.Dir(target), func(op vfs.Op) (func(), error) {
			if op.Kind == vfs.KindRead && strings.Contains(op.Path, "/journal") {
				vtime.Elapse(50 * time.Millisecond) // a replay takes no virtual time otherwise
			}
			return nil, nil
		})()
		c.Isolate(target)
		if c.Restart(target); target == 4 {
			vtime.Elapse(2 * time.Second)
		}
		to := c.operatorConn(target)
		if _, err := to.Offer(t.Context(), d); target == 1 && !wiped && !errors.Is(err, operator.ErrLater) {
			t.Errorf("an offer during the replay: %v, want ErrLater", err)
		}
		c.wantNoOperator("no response", to.Survive(t.Context(), d))
		c.Heal()
		c.wantCount(conn, acknowledged)
	}, primetest.WithSize(1, 1))
}

// A response counts only at the survivor that it names, on the connection of the challenge, once, and for a minute.
func TestRelayedChallengeFails(t *testing.T) {
	runSizes(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 2)
		c.keepOnly(1)
		c.sign(manage.Change{Survivors: true, From: 1, Edits: sized(0, 0)})
		d, key, err := clusterdir.ReadChangeWithKey(changeFile)
		c.must(err)
		ctx, members, to := t.Context(), c.Config().Replicas, c.operatorConn(1)
		challenge := func(conn *operator.Conn) [32]byte {
			nonce, err := conn.Offer(ctx, d)
			c.must(err)
			return nonce
		}
		accept := func(named int, nonce [32]byte) error {
			return to.Accept(ctx, d, key.Respond(members[named-1].PublicKey, nonce))
		}
		c.wantNoOperator("no challenge", accept(1, [32]byte{}))
		nonce := challenge(to)
		c.wantNoOperator("relayed by r2", accept(2, nonce))
		c.wantNoOperator("used", accept(1, nonce))
		challenge(to)
		c.wantNoOperator("another connection", accept(1, challenge(c.operatorConn(1))))
		nonce = challenge(to)
		vtime.Elapse(reconfig.ChallengeTime)
		c.wantNoOperator("expired", accept(1, nonce))
		if to.Complete(ctx, d.Digest(), key.Complete()) == nil {
			t.Error("a completion replaces the acceptance")
		}
		c.wantFirstEpoch(1)
		c.must(accept(1, challenge(to)))
	})
}

// r1 is cut off and would accept, but the other replicas have continued. Whether the change keeps or removes them, the
// command must not commit r1.
func TestForcedChangeIsOfferedFirst(t *testing.T) {
	for name, absent := range map[string][]int{"kept": {2, 3}, "removed": nil} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				conn := c.Client()
				c.add(conn, 2)
				c.keepOnly(1)
				manager, _ := c.sign(manage.Change{Survivors: true, From: 1, Absent: absent, Edits: sized(0, len(absent)/2)})
				c.Isolate(1)
				for id := 2; id <= 4; id++ {
					c.Restart(id)
				}
				c.add(conn, 2)
				for _, id := range absent { // r2 alone shows that the cluster has continued
					c.Kill(id + 1)
				}
				if _, err := manager.Submit(t.Context(), changeFile); !errors.Is(err, manage.ErrPending) {
					t.Errorf("%v, want ErrPending", err)
				}
				vtime.Elapse(time.Second)
				c.wantFirstEpoch(1, 2)
			})
		})
	}
}

// runSizes runs a test with 4, 6 and 7 replicas.
func runSizes(t *testing.T, test func(*testing.T, cluster), options ...primetest.Option) {
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 0}} {
		f, k := size[0], size[1]
		t.Run(fmt.Sprint("n=", 3*f+2*k+1), func(t *testing.T) { run(t, test, append(options, primetest.WithSize(f, k))...) })
	}
}

// keepOnly stops all but the first replicas, with equal states on their disks.
func (c cluster) keepOnly(survivors int) {
	c.t.Helper()
	c.WaitConverged()
	vtime.Elapse(time.Second) // for requests that are still in flight
	for _, id := range c.IDs()[survivors:] {
		c.must(c.Replica(id).Close())
		c.Kill(id)
	}
}

func (c cluster) operatorConn(id int) *operator.Conn {
	c.t.Helper()
	at := c.Config().Replicas[id-1]
	conn, err := operator.Dial(c.t.Context(), at.ClientAddress, at.PublicKey, client.NewKey())
	c.must(err)
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (c cluster) wantNoOperator(what string, err error) {
	if c.t.Helper(); err == nil || !strings.Contains(err.Error(), "does not prove that an operator") {
		c.t.Fatalf("%s: %v, want a refusal for lack of an operator", what, err)
	}
}
