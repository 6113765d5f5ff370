package pauses

import (
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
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

// One thread renews its leases in turn after a third of the long TTL. A wait for other renewals would add up, although
// its stream has the same metadata as that of KeepAlive in etcd's Go client, which does not wait for answers.
//
//make:test-long
func TestScheduledRenewalsInTurnKeepAShortLease(t *testing.T) {
	const long, longTTL, shortTTL = 30, 30, 5
	betweenSites(t, time.Millisecond, func(s *site) {
		c := s.client(s.fronts[0])
		stream, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(clientv3.WithRequireLeader(s.ctx))
		s.check(err)
		ids := s.grantLeases(c, long, longTTL)
		<-time.After(longTTL/3*time.Second - time.Second)
		ids = append(ids, s.grantLeases(c, 1, shortTTL)...)
		<-time.After(time.Second)
		begun := time.Now()
		for _, id := range ids {
			s.check(stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}))
			r, err := stream.Recv()
			if s.check(err); r.TTL <= 0 {
				t.Fatalf("a lease has expired in a round that took %v", time.Since(begun))
			}
		}
	})
}

// KeepAlive sends all renewals on one stream, which has a limit on unanswered ones. A wait for other renewals would add
// up once per such window, and delay the renewal of a short lease behind them.
//
//make:test-long
func TestManyLeasesOfOneClientKeepAShortLease(t *testing.T) {
	const long, short, longTTL, shortTTL = 5000, 10, 30, 3
	betweenSites(t, time.Millisecond, func(s *site) {
		c := s.client(s.fronts[0])
		keepAlive := func(count int, ttl int64, duration time.Duration) {
			for _, id := range s.grantLeases(c, count, ttl) {
				_, err := c.KeepAlive(s.ctx, id)
				s.check(err)
			}
			<-time.After(duration)
		}
		keepAlive(long, longTTL, 6*time.Second)
		keepAlive(short, shortTTL, 14*time.Second) // includes the second renewal of the long leases
		if active := s.fronts[0].store.View().LeaseCounts().Active; active != long+short {
			t.Errorf("%d of %d leases are left", active, long+short)
		}
	})
}

// KeepAlive sends the first renewals of all new leases at once. The renewal of a short lease follows them on the same
// stream, and must not wait for one update after another.
//
//make:test-long
func TestBurstOfRenewalsKeepsAShortLease(t *testing.T) {
	const long, longTTL, shortTTL = 3000, 300, 2
	betweenSites(t, 50*time.Millisecond, func(s *site) {
		c := s.client(s.fronts[0])
		ids := s.grantLeases(c, long, longTTL)
		short, err := c.KeepAlive(s.ctx, s.grantLeases(c, 1, shortTTL)[0])
		s.check(err)
		<-short
		for _, id := range ids {
			_, err := c.KeepAlive(s.ctx, id)
			s.check(err)
		}
		for begun := time.Now(); time.Since(begun) < 3*shortTTL*time.Second; {
			if <-short == nil {
				t.Fatalf("the client lost the lease of %d s after %v", shortTTL, time.Since(begun))
			}
		}
		if active := s.fronts[0].store.View().LeaseCounts().Active; active != long+1 {
			t.Errorf("%d of %d leases are left", active, long+1)
		}
	})
}

// grantLeases grants leases concurrently.
func (s *site) grantLeases(c *clientv3.Client, count int, ttl int64) []clientv3.LeaseID {
	ids := make([]clientv3.LeaseID, count)
	var all errgroup.Group
	all.SetLimit(200)
	for i := range ids {
		all.Go(func() error {
			lease, err := c.Grant(s.ctx, ttl)
			if err == nil {
				ids[i] = lease.ID
			}
			return err
		})
	}
	s.check(all.Wait())
	return ids
}
