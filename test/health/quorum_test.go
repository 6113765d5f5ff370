package health_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/primetest"
)

// wantNoQuorum checks that a replica is stalled because of these peers, and that Ready agrees.
func wantNoQuorum(t *testing.T, r *prime.Replica, nonVoting ...int) {
	t.Helper()
	want(t, r, "stalled", -1)
	if got := r.Status().NonVotingPeers; !slices.Equal(got, nonVoting) {
		t.Errorf("the non-voting peers are %v, want %v", got, nonVoting)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if r.Ready(ctx) == nil {
		t.Error("Ready returned without a quorum")
	}
}

// A peer that waits for a new key is connected, and must not count even for a moment.
func TestPeerWithoutDiskIsNoVoter(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp)
		c.Kill(3)
		c.LoseDisk(4)
		<-time.After(15 * time.Second)
		c.Restart(4)
		c.Wait("r4 is connected", func() bool { return c.Replica(1).Status().Connected == 3 })
		wantNoQuorum(t, c.Replica(1), 4)
	})
}

// Only another replica has an update waiting, so r1 itself is idle.
func TestPeersWithHungDisksAreNoVoters(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp)
		hung := hangingDisk(t, c, 3, "")
		c.Kill(4)
		conn := clientAt(t, c, 2)
		hung.Store(true)
		if _, err := conn.SubmitAsync(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		<-time.After(15 * time.Second)
		wantNoQuorum(t, c.Replica(1), 3)
		hung.Store(false)
		<-time.After(15 * time.Second)
		want(t, c.Replica(1), "ok", 0)
	})
}

// r1 is connected to a quorum whose other members cannot reach each other.
func TestIsolatedPeersAreNoVoters(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp)
		c.Kill(4)
		c.Cut(2, 3)
		<-time.After(40 * time.Second)
		wantNoQuorum(t, c.Replica(1), 2, 3)
		c.Heal()
		<-time.After(15 * time.Second)
		want(t, c.Replica(1), "ok", 0)
	})
}

// Neither idleness nor a faulty leader, which answers no ping, makes the others lose their quorum.
func TestIdleClusterKeepsItsQuorum(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp)
		c.Attack(1, "mute")
		for range 300 {
			<-time.After(100 * time.Millisecond)
			if h := c.Replica(2).Status().Health; h.Condition == prime.HealthStalled {
				t.Fatalf("r2: %+v", h)
			}
		}
		want(t, c.Replica(2), "ok", 0)
	})
}

// A new epoch begins without voters, which is no loss of the quorum.
func TestReconfigurationIsNoStall(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp)
		ctx, cancel := context.WithCancel(t.Context())
		var reading sync.WaitGroup
		defer reading.Wait()
		defer cancel()
		for _, id := range c.IDs() {
			r := c.Replica(id)
			reading.Go(func() {
				for e := range r.Events(ctx) {
					if e.Kind == prime.EventStalled || e.Kind == prime.EventQuorumLost {
						t.Errorf("r%d: %+v", id, e)
					}
				}
			})
		}
		<-time.After(5 * time.Second)
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		<-time.After(15 * time.Second)
		want(t, c.Replica(1), "ok", 1)
	})
}

// Beyond the first ordinal window, a peer's PONG counts only together with its STATUS.
//
//make:test-long
func TestUsedClusterKeepsItsQuorumWhenIdle(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp)
		conn := c.Client()
		for r := c.Replica(1); r.Status().Executed < 2*uint64(r.Status().Ages.BehindOrdinals); {
			if _, err := conn.Submit(t.Context(), []byte("x")); err != nil {
				t.Fatal(err)
			}
		}
		for range 30 {
			<-time.After(time.Second)
			for _, id := range c.IDs() {
				if s := c.Replica(id).Status(); len(s.NonVotingPeers) > 0 {
					t.Fatalf("r%d does not count %v: %+v", id, s.NonVotingPeers, s.Health)
				}
			}
		}
	})
}
