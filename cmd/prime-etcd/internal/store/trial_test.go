package store

import (
	"bytes"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/primebft/prime/internal/apply/guard"
)

// A new member is refused unless its store returns to the initial state after the trial. It is told no version if the
// reconfiguration also raises that.
func TestTrialOfANewMemberIsUndone(t *testing.T) {
	for version := range NewestVersion + 1 {
		g := newGroup(t, 1)
		g.version = version
		g.must(grantLease(1, 60))
		g.must(put("a", nil, 1))
		g.must(put("a", nil, 0))
		g.must(compact(3))
		g.must(&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "root"}})
		g.must(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "root"}})
		g.must(&pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}})
		g.must(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
		var checkpoint bytes.Buffer
		taken, err := g.replicas[0].Snapshot()
		if err == nil {
			_, err = taken.WriteTo(&checkpoint)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, told := range []bool{true, false} {
			s := open(t, Options{Keep: true})
			trial := guard.Trial{Target: s, Load: func() error { return s.Restore(bytes.NewReader(checkpoint.Bytes())) }}
			if told {
				trial.SetVersion = func() error { return s.Version(version, 1) }
			}
			if undone, err := new(guard.Guard).Try(trial); !undone || err != nil {
				t.Errorf("version %d, told %t: got %t, %v", version, told, undone, err)
			}
		}
	}
}
