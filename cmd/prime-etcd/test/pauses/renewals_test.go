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
		var connections []pb.LeaseClient
		for range clients {
			connections = append(connections, pb.NewLeaseClient(s.client(s.fronts[0]).ActiveConnection()))
		}
		renew := func(stream pb.Lease_LeaseKeepAliveClient, id int64) {
			err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id})
			if r, failed := stream.Recv(); err != nil || r.GetTTL() <= 0 {
				t.Errorf("lease %d: %v, errors %v and %v", id, r, err, failed)
			}
		}
		// open returns a new lease, and a stream.
		open := func(leases pb.LeaseClient, ttl int64) (pb.Lease_LeaseKeepAliveClient, int64) {
			lease, err := leases.LeaseGrant(s.ctx, &pb.LeaseGrantRequest{TTL: ttl})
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
					stream, id := open(connections[i], 4)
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
		for _, streams := range []int{1, clients} { // of one connection
			var renewals []func()
			for range streams {
				stream, id := open(connections[0], 60)
				renewals = append(renewals, func() { renew(stream, id) })
			}
			<-time.After(time.Second)
			begun := time.Now()
			for i := range clients {
				renewals[i%streams]()
			}
			if took := time.Since(begun); took > clients*verified.RenewalSpacing*3/4 {
				t.Errorf("%d renewals in sequence on %d streams took %v", clients, streams, took)
			}
		}
	})
}
