package pauses

import (
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// One thread renews its leases in turn, each on its own connection, and then pauses for a second. If renewals waited for
// others, the round would outlast the one short lease. The control has one connection for all leases.
func TestRenewalsInTurnKeepAShortLease(t *testing.T) {
	const long, shortTTL = 60, 5
	for _, name := range []string{"control", "a connection each"} {
		t.Run(name, func(t *testing.T) {
			betweenSites(t, time.Millisecond, func(s *site) {
				var leases pb.LeaseClient
				var renewals []func() int64
				for i := range long + 1 {
					if i == 0 || name != "control" {
						leases = pb.NewLeaseClient(s.client(s.fronts[0]).ActiveConnection())
					}
					ttl := int64(300)
					if i == long {
						ttl = shortTTL
					}
					lease, err := leases.LeaseGrant(s.ctx, &pb.LeaseGrantRequest{TTL: ttl})
					s.check(err)
					stream, err := leases.LeaseKeepAlive(s.ctx)
					s.check(err)
					renewals = append(renewals, func() int64 {
						s.check(stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}))
						r, err := stream.Recv()
						s.check(err)
						return r.TTL
					})
				}
				for round := range 3 {
					<-time.After(time.Second)
					begun := time.Now()
					for _, renew := range renewals {
						if renew() <= 0 {
							s.t.Fatalf("the lease of %d s has expired in round %d, which took %v", shortTTL, round+1,
								time.Since(begun))
						}
					}
					s.t.Logf("round %d took %v", round+1, time.Since(begun))
				}
			})
		})
	}
}

// Renewals that arrive while others are being ordered share an update.
func TestRenewalsShareUpdates(t *testing.T) {
	const leases = 200
	betweenSites(t, time.Millisecond, func(s *site) {
		f := s.fronts[0]
		lease, err := s.client(f).Grant(s.ctx, 60)
		s.check(err)
		before := s.replicas[0].Status().Updates.Executed
		var all sync.WaitGroup
		for i := range leases {
			all.Go(func() {
				<-time.After(time.Duration(i) * time.Millisecond)
				if _, err := f.store.Renew(s.ctx, "", int64(lease.ID)); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if updates := s.replicas[0].Status().Updates.Executed - before; updates > leases/4 {
			t.Errorf("%d renewals took %d updates, want at most %d", leases, updates, leases/4)
		}
	})
}

// Clients that keep their leases alive in the background share updates, although their renewals never overlap.
func TestPeriodicRenewalsShareUpdates(t *testing.T) {
	const clients, ttl, measured = 60, 10, 14 * time.Second
	betweenSites(t, time.Millisecond, func(s *site) {
		for range clients {
			c := s.client(s.fronts[0])
			lease, err := c.Grant(s.ctx, ttl)
			s.check(err)
			_, err = c.KeepAlive(s.ctx, lease.ID)
			s.check(err)
			<-time.After(3500 * time.Millisecond / clients)
		}
		counts := func() (updates, renewals int64) {
			return int64(s.replicas[0].Status().Updates.Executed), s.fronts[0].store.View().LeaseCounts().Renewed
		}
		updatesBefore, renewalsBefore := counts()
		<-time.After(measured)
		updates, renewals := counts()
		updates, renewals = updates-updatesBefore, renewals-renewalsBefore
		t.Logf("%d renewals took %d updates", renewals, updates)
		if active := s.fronts[0].store.View().LeaseCounts().Active; active != clients || 3*updates > renewals {
			t.Errorf("%d of %d leases are left, and want at least 3 renewals per update", active, clients)
		}
	})
}

// A client that waits for each answer is not delayed, even if it renews after a third of the TTL.
func TestAwaitedRenewalsDoNotWait(t *testing.T) {
	betweenSites(t, time.Millisecond, func(s *site) {
		c := s.client(s.fronts[0])
		lease, err := c.Grant(s.ctx, 9)
		s.check(err)
		stream, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(s.ctx)
		s.check(err)
		onStream := func() error {
			s.check(stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease.ID)}))
			_, err := stream.Recv()
			return err
		}
		once := func() error {
			_, err := c.KeepAliveOnce(clientv3.WithRequireLeader(s.ctx), lease.ID)
			return err
		}
		for i, renew := range []func() error{onStream, onStream, once, once} {
			<-time.After(3 * time.Second)
			begun := time.Now()
			s.check(renew())
			if took := time.Since(begun); took > 200*time.Millisecond {
				t.Errorf("renewal %d took %v", i+1, took)
			}
		}
	})
}
