package front

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/auth"
	"go.etcd.io/etcd/server/v3/lease"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

type leaseService struct {
	pb.UnimplementedLeaseServer
	s *Server
}

func (l leaseService) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if err := l.s.read(ctx, serializable, anyUser, nil); err != nil {
		return nil, err
	}
	if r.ID == 0 {
		r.ID = 1 + rand.Int64N(math.MaxInt64)
	}
	return submit[*pb.LeaseGrantResponse](ctx, l.s, &pb.InternalRaftRequest{LeaseGrant: r})
}

func (l leaseService) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if err := l.s.read(ctx, serializable, anyUser, nil); err != nil {
		return nil, err
	}
	return submit[*pb.LeaseRevokeResponse](ctx, l.s, &pb.InternalRaftRequest{LeaseRevoke: r})
}

func mayReadEach(keys []string) rule {
	return func(v *store.View, who *auth.AuthInfo) error { return v.KeyReader(who)(keys) }
}

// mayListLeases is for users who may read every key that has a lease.
func mayListLeases(v *store.View, who *auth.AuthInfo) error {
	if err := anyUser(v, who); err != nil || rootOnly(v, who) == nil {
		return err
	}
	mayRead := v.KeyReader(who)
	for _, id := range v.Leases() {
		found, _ := v.Lease(id, true)
		if err := mayRead(found.Keys); err != nil {
			return err
		}
	}
	return nil
}

func (l leaseService) LeaseTimeToLive(
	ctx context.Context, r *pb.LeaseTimeToLiveRequest,
) (answer *pb.LeaseTimeToLiveResponse, err error) {
	err = l.s.read(ctx, linearizable, anyUser, func(v *store.View) error {
		answer = &pb.LeaseTimeToLiveResponse{Header: l.s.header(v.KV.Rev()), ID: r.ID, TTL: -1}
		found, ok := v.Lease(r.ID, r.Keys)
		if !ok {
			return nil
		}
		left := l.s.store.Remaining(found) // an estimate, which may be a little outside the TTL
		answer.GrantedTTL, answer.TTL = found.TTL, min(max(int64(left.Seconds()), 0), found.TTL)
		for _, key := range found.Keys {
			answer.Keys = append(answer.Keys, []byte(key))
		}
		return l.s.check(ctx, v, mayReadEach(found.Keys))
	})
	return answer, err
}

func (l leaseService) LeaseLeases(
	ctx context.Context, _ *pb.LeaseLeasesRequest,
) (answer *pb.LeaseLeasesResponse, err error) {
	err = l.s.read(ctx, linearizable, mayListLeases, func(v *store.View) error {
		answer = &pb.LeaseLeasesResponse{Header: l.s.header(v.KV.Rev())}
		for _, id := range v.Leases() {
			answer.Leases = append(answer.Leases, &pb.LeaseStatus{ID: id})
		}
		return nil
	})
	return answer, err
}

// renewal is one that was asked for. The rest is there when done is closed.
type renewal struct {
	done   chan struct{}
	answer *pb.LeaseKeepAliveResponse
	err    error
}

// LeaseKeepAlive answers in the order of the requests, but submits several at once: a client renews all its leases on
// one stream, and each renewal takes as long as a write. A renewal that is nearly due can follow thousands of others,
// so a stream may exceed its own limit while the frontend is within the total.
func (l leaseService) LeaseKeepAlive(client pb.Lease_LeaseKeepAliveServer) error {
	var renewing sync.WaitGroup
	defer renewing.Wait()
	ctx, end := context.WithCancelCause(client.Context())
	defer end(nil)
	asked := make(chan int64)
	go receiveRenewals(ctx, end, client, asked)
	var waiting []*renewal
	defer func() { l.s.renewals.Add(-int64(len(waiting))) }()
	for asked != nil || len(waiting) > 0 {
		var first chan struct{}
		if len(waiting) > 0 {
			first = waiting[0].done
		}
		more := asked
		if len(waiting) >= l.s.limits.renewalsOfStream && l.s.renewals.Load() >= int64(l.s.limits.renewals) {
			more = nil
		}
		select {
		case id, ok := <-more:
			if !ok {
				asked = nil
				continue
			}
			r := &renewal{done: make(chan struct{})}
			waiting = append(waiting, r)
			l.s.renewals.Add(1)
			renewing.Go(func() {
				defer close(r.done)
				r.answer, r.err = l.renew(ctx, id)
			})
		case <-first:
			if err := waiting[0].err; err != nil {
				return err
			}
			if err := client.Send(waiting[0].answer); err != nil {
				return err
			}
			waiting = waiting[1:]
			l.s.renewals.Add(-1)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func receiveRenewals(ctx context.Context, fail func(error), client pb.Lease_LeaseKeepAliveServer, asked chan<- int64) {
	for {
		r, err := client.Recv()
		if errors.Is(err, io.EOF) {
			close(asked)
			return
		} else if err != nil {
			fail(err)
			return
		}
		select {
		case asked <- r.ID:
		case <-ctx.Done():
			return
		}
	}
}

func (l leaseService) renew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	// The header is of before: a client must not see the lease alive at a revision at which it was revoked.
	answer := &pb.LeaseKeepAliveResponse{Header: l.s.fill(nil), ID: id}
	user, err := l.s.writer(ctx)
	if err == nil && user == "" && l.s.store.View().Auth.IsAuthEnabled() { // strangers must not crowd renewals out
		err = l.s.read(ctx, linearizable, anyUser, nil)
	}
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, l.s.store.Stretch(l.s.limits.request))
	defer cancel()
	switch ttl, err := l.s.store.Renew(limited, user, id); {
	case err == nil:
		answer.TTL = ttl
	case !errors.Is(err, lease.ErrLeaseNotFound):
		if err = whoseTimeout(ctx, limited, err); err == rpctypes.ErrGRPCTimeout && !l.s.standing.hasLeader() {
			err = rpctypes.ErrGRPCNoLeader // as from a member that has waited for one in vain
		}
		return nil, err
	}
	return answer, nil
}
