package succession

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// renewKeys has the replicas rotate their session keys, one after the other.
func (c cluster) renewKeys(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.WaitConverged()
		epoch := c.Config().Epoch
		c.LoseDisk(id)
		c.Restart(id)
		c.Wait("a new key", func() bool { return c.Replica(id).Status().Epoch > epoch })
	}
	c.WaitConverged()
}

func keyList(name string) [][32]byte {
	return [][32]byte{[32]byte(gatewaytest.Key(name).Public().(ed25519.PublicKey))}
}

func settingChange(text string) manage.Change {
	return manage.Change{Edits: config.Edits{Settings: []string{text}}}
}

// secureUnder runs a test in a secure cluster, without and with rebased changes.
func secureUnder(t *testing.T, test func(*testing.T, cluster)) {
	for _, rules := range []int{7, 8} {
		t.Run(fmt.Sprint("rules", rules), func(t *testing.T) {
			run(t, test,
				primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Rules, c.AnyReader = rules, false }))
		})
	}
}

// Repeating Submit resolves ErrPending. It must never ask for a committed change to be created again.
func TestCommittedChangeIsNoConflictAfterRotation(t *testing.T) {
	secureUnder(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		manager, d := c.sign(manage.Change{Edits: config.Edits{AddClients: keyList("x")}})
		submit := func(epoch uint32) {
			t.Helper()
			if r, err := manager.Submit(t.Context(), changeFile); err != nil || r.Next.Epoch != epoch {
				t.Fatalf("epoch %d: %v, %+v", epoch, err, r)
			}
		}
		submit(d.Change.Epoch)
		c.renewKeys(4)
		submit(d.Change.Epoch + 1)
		c.Reconfigure(config.Edits{RemoveClients: keyList("x")})
		if submit(d.Change.Epoch + 2); slices.Contains(c.Config().Clients, keyList("x")[0]) {
			t.Error("the file took effect twice")
		}
	})
}

// A file replaces r4, although all replicas rotate their keys: before the second signature, and during the submission.
// The new machine is set up from the file, and starts before or after all that.
//
//make:test-long
func TestSignedChangeSurvivesRotations(t *testing.T) {
	for _, early := range []bool{true, false} {
		t.Run(fmt.Sprint("early=", early), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				conn := c.Client()
				c.add(conn, 3)
				manager, first := c.Operator()
				_, err := manager.Reconfigure(t.Context(),
					manage.Change{AddOperators: []ed25519.PublicKey{keyList("second")[0][:]}, Quorum: 2}, first)
				c.must(err)
				_, d := c.sign(manage.Change{Edits: config.Edits{Replace: []config.Replica{c.newSpare(4)}}, Quorum: 1})
				if early {
					c.startSpare(4, d)
				}
				c.renewKeys(1)
				vtime.Elapse(5 * time.Second) // in an epoch with the number that the new machine expects
				c.renewKeys(2, 3)
				manager.Confirm = func(string, manage.Plan) error { return nil }
				_, err = manager.Sign(t.Context(), changeFile, gatewaytest.Key("second"))
				c.must(err)
				manager.Confirm = func(_ string, p manage.Plan) error {
					if strings.Contains(p.Text, "r1.") || !strings.Contains(p.Text, "r4.public_key") {
						t.Errorf("the plan shows more than the change:\n%s", p.Text)
					}
					c.renewKeys(4)
					return nil
				}
				for range 2 {
					if r, err := manager.Submit(t.Context(), changeFile); err != nil || r.Next.Epoch != 7 {
						t.Fatalf("%v, %+v", err, r)
					}
				}
				if !early {
					c.startSpare(4, d)
				}
				c.Wait("the removal of the old r4", func() bool { return c.Replica(4).Err() != nil })
				c.Kill(4)
				c.Kill(1) // a quorum now needs the new replica
				c.wantCount(conn, 3)
			})
		})
	}
}

//make:test-long
func TestParallelClientChangesAllSucceed(t *testing.T) {
	secureUnder(t, func(t *testing.T, c cluster) {
		const calls = 12
		manager, key := c.Operator()
		before := len(c.Config().Clients)
		var all sync.WaitGroup
		for i := range calls {
			all.Go(func() {
				change := manage.Change{Edits: config.Edits{AddClients: keyList(fmt.Sprint(i))}}
				var steps []string
				manager := manager
				manager.Progress = func(p manage.Progress) { steps = append(steps, p.Text) }
				if _, err := manager.Reconfigure(t.Context(), change, key); err != nil {
					t.Errorf("call %d: %v\n%s", i, err, strings.Join(steps, "\n"))
				}
			})
		}
		all.Wait()
		if now := c.Config(); len(now.Clients) != before+calls || now.Epoch != 1+calls {
			t.Errorf("%d new clients in epoch %d", len(now.Clients)-before, now.Epoch)
		}
	})
}

// Something else is committed while the operator confirms a change.
func TestWhichChangesAreRetried(t *testing.T) {
	secureUnder(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		other := func(e config.Edits) func() { return func() { c.Reconfigure(e) } }
		add := func(name string) config.Edits { return config.Edits{AddClients: keyList(name)} }
		for i, x := range []struct {
			own       config.Edits
			meanwhile func()
			want      error
		}{
			{add("a"), func() { c.renewKeys(1, 2, 3) }, nil},
			{settingChange("limits.sessions=20000").Edits, other(add("b")), nil},
			{add("c"), other(add("c")), nil},
			{add("d"), other(settingChange("limits.sessions=30000").Edits), manage.ErrConflict},
			{config.Edits{AddReaders: keyList("a")}, other(config.Edits{RemoveClients: keyList("a")}), manage.ErrConflict},
			{settingChange("clients=none").Edits, other(add("e")), manage.ErrConflict},
		} {
			manager, key := c.Operator()
			asked := 0
			manager.Confirm = func(string, manage.Plan) error { asked++; x.meanwhile(); return nil }
			r, err := manager.Reconfigure(t.Context(), manage.Change{Edits: x.own}, key)
			if !errors.Is(err, x.want) || errors.Is(err, manage.ErrPending) || asked != 1 ||
				err == nil && r.Next.Digest() != c.Config().Digest() {
				t.Fatalf("case %d, %d confirmations: %v", i, asked, err)
			}
		}
	})
}

// Without a quorum, a proposal from before the deadline may still be executed.
func TestDeadlineAloneDoesNotEndAChange(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		change := settingChange("limits.sessions=20000")
		change.Valid = time.Second
		manager, _ := c.sign(change)
		c.Kill(3)
		c.Kill(4)
		vtime.Elapse(2 * time.Second)
		r, err := manager.Submit(t.Context(), changeFile)
		if r == nil || !errors.Is(err, manage.ErrPending) || errors.Is(err, manage.ErrConflict) {
			t.Fatalf("without a quorum: %v", err)
		}
		c.Restart(3)
		c.WaitConverged()
		_, err = manager.Submit(t.Context(), changeFile)
		if errors.Is(err, manage.ErrPending) || !errors.Is(err, manage.ErrConflict) {
			t.Fatalf("with a quorum: %v", err)
		}
	})
}
