package store

import (
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/lease"
)

// restoredLock returns a restored store in which lease 7, of 60 s, has a key and 5 s left.
func restoredLock(t *testing.T, version int) *group {
	g := inCluster(t, 1, time.Unix(1_800_000_000, 0), nil)
	g.version = 2
	g.must(grantLease(7, 60))
	g.must(put("lock", nil, 7))
	for range 55 {
		g.pass(time.Second)
	}
	g = inCluster(t, 2, g.now, saved(t, g.front))
	g.version = version
	return g
}

func (g *group) renews(id int64) bool {
	g.t.Helper()
	err := g.execute(Renew("", id)).Err
	if err != nil && !errors.Is(err, lease.ErrLeaseNotFound) {
		g.t.Fatal(err)
	}
	g.same()
	return err == nil
}

func TestWhichRaisesEndLeases(t *testing.T) {
	for _, c := range []struct {
		version int
		mode    RaiseMode
		renews  bool
	}{
		{3, RaiseIfRolledBack, false}, {3, RaiseAlways, false}, {3, RaiseNever, true}, {3, RaiseChecked, true},
		{2, RaiseIfRolledBack, true}, {2, RaiseAlways, true},
	} {
		g := restoredLock(t, c.version)
		if err := g.execute(Raise(c.mode, 0, g.now)).Err; err != nil {
			t.Fatal(err)
		}
		first, afterSnapshot := g.renews(7), g.renews(7)
		if first != c.renews || afterSnapshot != c.renews {
			t.Errorf("%+v: the opposite happened", c)
		}
	}
}

// The holder may have renewed the lease just before the rollback.
func TestUnrenewableLeaseKeepsItsKeysForOneTTL(t *testing.T) {
	g := restoredLock(t, 3)
	g.raise(RaiseIfRolledBack, g.now)
	for second := 1; second <= 60; second++ {
		if second == 30 {
			g.raise(RaiseAlways, g.now)
		}
		g.pass(time.Second)
		if l, _ := g.replicas[1].View().Lease(7, true); (len(l.Keys) == 1) != (second < 60) {
			t.Fatalf("after %d s, the lease has the keys %q", second, l.Keys)
		}
	}
	g.must(grantLease(7, 60))
	g.raise(RaiseIfRolledBack, g.now) // of a second frontend
	if !g.renews(7) {
		t.Error("a new lease with the same ID cannot be renewed")
	}
}

func TestUnrenewableLeaseCanBeRevoked(t *testing.T) {
	g := restoredLock(t, 3)
	g.raise(RaiseIfRolledBack, g.now)
	g.must(&pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 7}})
	g.same()
}

// A store that returns to version 2 must behave like one that has restored its snapshot.
func TestVersion2HasNoUnrenewableLeases(t *testing.T) {
	g := restoredLock(t, 3)
	g.raise(RaiseIfRolledBack, g.now)
	if g.version = 2; !g.renews(7) {
		t.Error("the lease cannot be renewed")
	}
	if err := g.execute(RaiseUnlessSince(g.now, g.now)).Err; err != errNoRequest {
		t.Errorf("a request of version 3: %v", err)
	}
}

func TestOneRaiseForAllFrontends(t *testing.T) {
	for _, version := range []int{1, 2, 3} {
		g := inCluster(t, 1, time.Unix(1_800_000_000, 0), nil)
		g.version = version
		g.raise(RaiseAlways, g.now) // for an earlier rollback
		g.pass(time.Second)
		lost := g.now
		if g.pass(time.Second); g.front.RaisedSince(lost, g.now) {
			t.Errorf("version %d: an earlier raise counts", version)
		}
		raised := g.raise(RaiseAlways, g.now)
		if !g.front.RaisedSince(lost, g.now.Add(-time.Second)) {
			t.Errorf("version %d: the raise does not count at a frontend whose clock is behind", version)
		}
		if g.execute(RaiseUnlessSince(lost, g.now)); g.revision() != raised {
			t.Errorf("version %d: a second raise leads from %d to %d", version, raised, g.revision())
		}
	}
}

// One frontend raises the revision in an earlier version. Another one starts only after the switch to version 3.
func TestRaiseBeforeTheSwitchCounts(t *testing.T) {
	for _, version := range []int{1, 2} {
		g := inCluster(t, 1, time.Unix(1_800_000_000, 0), nil)
		g.version = version
		before := g.now
		g.pass(time.Second)
		g.raise(RaiseAlways, g.now)
		g.version = 3
		g.pass(time.Second)
		if !g.front.RaisedSince(before, g.now) || g.front.RaisedSince(g.now, g.now) {
			t.Errorf("the raise in version %d counts for the wrong positions", version)
		}
	}
}
