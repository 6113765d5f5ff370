package front

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// byOperators is why a client cannot change the members.
const byOperators = "members change only with the signatures of the operators: use `prime change`"

type clusterService struct {
	pb.UnimplementedClusterServer
	s *Server
}

// MemberList names this frontend, the other frontends, and the replicas. Replicas have no client URLs, since
// clients dial all that they find.
func (c clusterService) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	s := c.s
	if err := s.read(ctx, r.Linearizable, anyUser, nil); err != nil {
		return nil, err
	}
	self, cluster := s.self(), s.standing.now().Cluster
	members := []*pb.Member{{ID: s.memberID, Name: self.Name, ClientURLs: self.URLs}}
	if !s.o.ListOnlySelf {
		members = append(members, otherFrontends(self, s.o.TLS != nil, s.knownFrontends(&cluster), cluster.Clients)...)
	}
	for _, replica := range cluster.Replicas {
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
