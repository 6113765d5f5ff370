package front

import (
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// byOperators is why a client cannot change the members.
const byOperators = "members change only with the signatures of the operators: use `prime change`"

type clusterService struct {
	pb.UnimplementedClusterServer
	s *Server
}

// MemberList names this front and the replicas. Only the front has client URLs, since clients dial all that they
// find. Of other fronts the cluster knows only keys.
func (c clusterService) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	s := c.s
	if err := s.read(ctx, r.Linearizable, anyUser, nil); err != nil {
		return nil, err
	}
	urls := s.o.Advertise
	if len(urls) == 0 {
		s.mu.Lock()
		urls = slices.Clone(s.listening)
		s.mu.Unlock()
	}
	members := []*pb.Member{{ID: s.memberID, Name: s.o.Name, ClientURLs: urls}}
	for _, replica := range s.standing.now().Cluster.Replicas {
		members = append(members, &pb.Member{ID: uint64(replica.ID), Name: fmt.Sprintf("r%d", replica.ID),
			PeerURLs: []string{"prime://" + replica.PeerAddress}})
	}
	return &pb.MemberListResponse{Header: s.header(0), Members: members}, nil
}

func (clusterService) MemberAdd(context.Context, *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, refuse("MemberAdd", byOperators)
}

func (clusterService) MemberRemove(context.Context, *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return nil, refuse("MemberRemove", byOperators)
}

func (clusterService) MemberUpdate(context.Context, *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, refuse("MemberUpdate", byOperators)
}

func (clusterService) MemberPromote(context.Context, *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return nil, refuse("MemberPromote", byOperators)
}
