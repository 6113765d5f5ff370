package store

import (
	"math/rand/v2"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The merged permissions agree with etcd's checks, and permit nearly all reads without them.
func TestChecksOfAReadDoNotEachVisitTheRoles(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	key := func() []byte { return []byte{byte('a' + random.IntN(20))} }
	span := func() (from, end []byte) {
		from = key()
		return from, [][]byte{nil, nil, {from[0] + 1}, {from[0] + 2}, {from[0] + 4}, {0}}[random.IntN(6)]
	}
	for range 5 {
		g := newGroup(t, 0)
		for _, name := range []string{"root", "ada"} {
			g.must(&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: name}})
			g.must(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: name}})
			g.must(&pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: name, Role: name}})
		}
		for i := range 12 {
			p := &authpb.Permission{PermType: authpb.Permission_Type(i % 3)}
			p.Key, p.RangeEnd = span()
			g.must(&pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: "ada", Perm: p}})
		}
		g.must(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
		v := g.front.View()
		for _, name := range []string{"root", "ada"} {
			checker := v.ReadAuth().(*readAuth)
			for range 500 {
				from, end := span()
				got, want := checker.IsRangePermitted(v.user(name), from, end), v.Auth.IsRangePermitted(v.user(name), from, end)
				if got != want {
					t.Fatalf("%s reads %q to %q: %v, want %v", name, from, end, got, want)
				}
			}
			if checker.direct != directChecks {
				t.Errorf("%s: etcd's code has permitted %d reads", name, checker.direct)
			}
		}
	}
}
