package front

import (
	"cmp"
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	epb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
)

// clientFor is a client in this process for one call of etcd's own Lock and Election servers. Close it. A
// client for all calls would put the watches of different users on one stream, with the rights of the first.
func (s *Server) clientFor(ctx context.Context) *clientv3.Client {
	// A lock that is given up is deleted with the client's context: in the caller's name, but after the call.
	c := clientv3.NewCtxClient(context.WithoutCancel(ctx), clientv3.WithZapLogger(quiet))
	c.KV = clientv3.NewKVFromKVClient(adapter.KvServerToKvClient(kvService{s: s}), c)
	c.Watcher = clientv3.NewWatchFromWatchClient(adapter.WatchServerToWatchClient(s.watches), c)
	c.Lease = unrenewed{clientv3.NewLeaseFromLeaseClient(adapter.LeaseServerToLeaseClient(leaseService{s: s}), c, 0)}
	return c
}

// unrenewed leaves renewals to the caller. etcd's servers begin them only to end them at once.
type unrenewed struct{ clientv3.Lease }

func (unrenewed) KeepAlive(context.Context, clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	none := make(chan *clientv3.LeaseKeepAliveResponse)
	close(none)
	return none, nil
}

// lostRights returns the reason why the caller may not wait for a lock or an election, or nil. etcd's servers drop the
// reason why their watch has ended, and clients need it to log in again.
func (s *Server) lostRights(ctx context.Context, name []byte) error {
	prefix := string(name) + "/"
	return s.recheck(ctx, mayRead([]byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix))), nil)
}

type lockService struct {
	v3lockpb.UnimplementedLockServer
	s *Server
}

type electionService struct {
	epb.UnimplementedElectionServer
	s *Server
}

func (l lockService) Lock(ctx context.Context, r *v3lockpb.LockRequest) (*v3lockpb.LockResponse, error) {
	ctx = lasting(ctx)
	c := l.s.clientFor(ctx)
	defer c.Close()
	answer, err := v3lock.NewLockServer(c).Lock(ctx, r)
	if err != nil {
		return nil, cmp.Or(l.s.lostRights(ctx, r.Name), err)
	}
	return answer, nil
}

func (l lockService) Unlock(ctx context.Context, r *v3lockpb.UnlockRequest) (*v3lockpb.UnlockResponse, error) {
	c := l.s.clientFor(ctx)
	defer c.Close()
	return v3lock.NewLockServer(c).Unlock(ctx, r)
}

func (e electionService) Campaign(ctx context.Context, r *epb.CampaignRequest) (*epb.CampaignResponse, error) {
	ctx = lasting(ctx)
	c := e.s.clientFor(ctx)
	defer c.Close()
	answer, err := v3election.NewElectionServer(c).Campaign(ctx, r)
	if err != nil {
		return nil, cmp.Or(e.s.lostRights(ctx, r.Name), err)
	}
	return answer, nil
}

func (e electionService) Proclaim(ctx context.Context, r *epb.ProclaimRequest) (*epb.ProclaimResponse, error) {
	c := e.s.clientFor(ctx)
	defer c.Close()
	return v3election.NewElectionServer(c).Proclaim(ctx, r)
}

func (e electionService) Leader(ctx context.Context, r *epb.LeaderRequest) (*epb.LeaderResponse, error) {
	c := e.s.clientFor(ctx)
	defer c.Close()
	return v3election.NewElectionServer(c).Leader(ctx, r)
}

func (e electionService) Resign(ctx context.Context, r *epb.ResignRequest) (*epb.ResignResponse, error) {
	c := e.s.clientFor(ctx)
	defer c.Close()
	return v3election.NewElectionServer(c).Resign(ctx, r)
}

func (e electionService) Observe(r *epb.LeaderRequest, client epb.Election_ObserveServer) error {
	c := e.s.clientFor(client.Context())
	defer c.Close()
	err := v3election.NewElectionServer(c).Observe(r, client)
	return cmp.Or(e.s.lostRights(client.Context(), r.Name), err)
}
