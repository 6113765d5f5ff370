package pauses

import (
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
)

// Renewals share updates, unless a lease has little time left or a client waits for each answer.
func TestRenewalsShareUpdates(t *testing.T) {
	const clients, interval = 40, 25 * time.Millisecond
	betweenSites(t, time.Millisecond, func(s *site) {
		leases := pb.NewLeaseClient(s.client(s.fronts[0]).ActiveConnection())
		renew := func(stream pb.Lease_LeaseKeepAliveClient, id int64) {
			err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id})
			if r, failed := stream.Recv(); err != nil || r.GetTTL() <= 0 {
				t.Errorf("lease %d: %v, errors %v and %v", id, r, err, failed)
			}
		}
		// open returns a new lease of 4 s, and a stream.
		open := func() (pb.Lease_LeaseKeepAliveClient, int64) {
			lease, err := leases.LeaseGrant(s.ctx, &pb.LeaseGrantRequest{TTL: 4})
			stream, failed := leases.LeaseKeepAlive(s.ctx)
			if err != nil || failed != nil {
				t.Error(err, failed)
			}
			return stream, lease.GetID()
		}
		// updates counts those for one renewal by each client, one after the other, when the leases have an age.
		updates := func(age time.Duration) int {
			var all sync.WaitGroup
			for i := range clients {
				all.Go(func() {
					<-time.After(time.Duration(i) * interval)
					begun := time.Now()
					stream, id := open()
					<-time.After(age - time.Since(begun))
					renew(stream, id)
				})
			}
			<-time.After(age - interval/2)
			before := s.replicas[0].Status().Updates.Executed
			all.Wait()
			return int(s.replicas[0].Status().Updates.Executed - before)
		}
		most := int(clients*interval/verified.RenewalSpacing) + 4 // the frontend also advances ordered time
		early, late := updates(1300*time.Millisecond), updates(2*time.Second)
		if early > most || late < 2*most {
			t.Errorf("%d updates for early renewals, want at most %d; %d for late ones, want %d", early, most, late, 2*most)
		}
		stream, id := open()
		<-time.After(time.Second)
		begun := time.Now()
		for range clients {
			renew(stream, id)
		}
		took := time.Since(begun)
		if t.Logf("%d and %d updates; in sequence %v", early, late, took); took > clients*verified.RenewalSpacing*3/4 {
			t.Errorf("%d renewals in sequence took %v", clients, took)
		}
	})
}
