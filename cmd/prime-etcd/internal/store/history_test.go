package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// group is a front's store and replicas' stores, which all get the same records.
type group struct {
	t        testing.TB
	front    *Store
	replicas []*Store
	now      time.Time
	outcome  Outcome
	version  int          // of the next record
	recorded codec.Writer // for TestRecord: the version, time and payload of each record
}

var frontKey = [32]byte{1}

func newGroup(t testing.TB, replicas int) *group {
	g := &group{t: t, now: time.Unix(1_800_000_000, 0), version: NewestVersion}
	g.front = open(t, Options{Waiting: func([32]byte, uint64) func(Outcome) {
		return func(o Outcome) { g.outcome = o }
	}})
	for range replicas {
		g.replicas = append(g.replicas, open(t, Options{Keep: true}))
	}
	return g
}

func open(t testing.TB, o Options) *Store {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	s, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func (g *group) deliver(payload []byte) Outcome {
	g.outcome = Outcome{}
	if g.recorded != nil {
		g.recorded.Count(g.version)
		g.recorded.Int(g.now.UnixNano())
		g.recorded.Bytes(payload)
	}
	for _, s := range append([]*Store{g.front}, g.replicas...) {
		if err := s.Version(g.version, 0); err != nil {
			g.t.Fatal(err)
		}
		s.Deliver([]app.Record{{Origin: 1, Client: frontKey, Seq: 1, Time: g.now.UnixNano(), Payload: payload}})
	}
	return g.outcome
}

func (g *group) execute(r Request) Outcome { return g.deliver(EncodeUpdate(g.now, []Item{{1, r}})) }

// do does without the front's check, as any client of Prime could.
func (g *group) do(r *pb.InternalRaftRequest) Outcome {
	encoded, err := proto.MarshalOptions{}.MarshalAppend([]byte{etcdKind}, r)
	if err != nil {
		g.t.Fatal(err)
	}
	return g.execute(encoded)
}

func (g *group) must(r *pb.InternalRaftRequest) proto.Message {
	g.t.Helper()
	o := g.do(r)
	if o.Err != nil {
		g.t.Fatalf("%.200v: %v", r, o.Err)
	}
	return o.Response
}

// pass lets time go by in one step.
func (g *group) pass(d time.Duration) {
	g.now = g.now.Add(d)
	g.deliver(EncodeUpdate(g.now, nil))
}

func (g *group) revision() int64 { return g.front.View().KV.Rev() }

func saved(t testing.TB, s *Store) []byte {
	t.Helper()
	taken, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Release()
	var b bytes.Buffer
	if n, err := taken.WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatalf("%d of %d bytes: %v", n, b.Len(), err)
	}
	return b.Bytes()
}

// same checks that all snapshots are equal, and lets the last replica be one that has only restored it.
func (g *group) same() {
	g.t.Helper()
	want := saved(g.t, g.front)
	for i, s := range g.replicas {
		if !bytes.Equal(saved(g.t, s), want) {
			g.t.Fatalf("at revision %d, the snapshot of replica %d differs from the front's", g.revision(), i)
		}
	}
	last := g.replicas[len(g.replicas)-1]
	if err := last.Restore(bytes.NewReader(want)); err != nil {
		g.t.Fatal(err)
	}
	if !bytes.Equal(saved(g.t, last), want) { // Prime would fail the store
		g.t.Fatalf("at revision %d, Restore does not reproduce the snapshot", g.revision())
	}
}

func put(key string, value []byte, lease int64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: value, Lease: lease}}
}

func compact(revision int64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: revision}}
}

func grantLease(id, ttl int64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: id, TTL: ttl}}
}

// dice makes requests, valid and not.
type dice struct{ *rand.Rand }

func (d dice) key() []byte {
	if d.IntN(200) == 0 {
		return nil
	}
	return fmt.Appendf(nil, "k%02d", d.IntN(40))
}

func (d dice) end() []byte { return [][]byte{nil, nil, nil, nil, nil, d.key(), {0}}[d.IntN(7)] }

func (d dice) put() *pb.PutRequest {
	p := &pb.PutRequest{Key: d.key(), PrevKv: d.IntN(2) == 0, IgnoreValue: d.IntN(10) == 0, IgnoreLease: d.IntN(10) == 0}
	if size := []int{0, 10, 3000, 40_000, 150_000}[d.IntN(5)]; !p.IgnoreValue {
		p.Value = bytes.Repeat([]byte{byte(d.Int())}, size)
	}
	if d.IntN(4) == 0 {
		p.Lease = d.Int64N(5)
	}
	return p
}

func (d dice) txn(depth int, revision int64) *pb.TxnRequest {
	t := &pb.TxnRequest{}
	for range d.IntN(3) {
		t.Compare = append(t.Compare, &pb.Compare{Key: d.key(), RangeEnd: d.end(),
			Target: pb.Compare_CompareTarget(d.IntN(6)), Result: pb.Compare_CompareResult(d.IntN(5))})
	}
	for _, branch := range []*[]*pb.RequestOp{&t.Success, &t.Failure} {
		for range d.IntN(4) {
			op := &pb.RequestOp{}
			switch n := d.IntN(10); {
			case n < 5:
				op.Request = &pb.RequestOp_RequestPut{RequestPut: d.put()}
			case n < 6:
				op.Request = &pb.RequestOp_RequestDeleteRange{
					RequestDeleteRange: &pb.DeleteRangeRequest{Key: d.key(), RangeEnd: d.end(), PrevKv: true}}
			case n < 8 || depth == 0:
				op.Request = &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: d.key(), RangeEnd: d.end(),
					Revision: max(0, revision-d.Int64N(50)+2) * d.Int64N(2), SortTarget: pb.RangeRequest_SortTarget(d.IntN(6))}}
			default:
				op.Request = &pb.RequestOp_RequestTxn{RequestTxn: d.txn(depth-1, revision)}
			}
			*branch = append(*branch, op)
		}
	}
	return t
}

func (d dice) request(revision int64) *pb.InternalRaftRequest {
	name := fmt.Sprint("u", d.IntN(3))
	switch n := d.IntN(100); {
	case n < 40:
		return &pb.InternalRaftRequest{Put: d.put()}
	case n < 75:
		return &pb.InternalRaftRequest{Txn: d.txn(2, revision)}
	case n < 79:
		return &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: d.key(), RangeEnd: d.end()}}
	case n < 84:
		return compact(revision - d.Int64N(3)*d.Int64N(20))
	case n < 90:
		return grantLease(d.Int64N(5), d.Int64N(8))
	case n < 92:
		return &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: d.Int64N(5)}}
	case n < 94:
		return &pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: name, HashedPassword: "aGFzaA=="}}
	case n < 96:
		return &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: name}}
	case n < 98:
		return &pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: name, Role: "u0"}}
	}
	return &pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: name,
		Perm: &authpb.Permission{PermType: authpb.Permission_Type(d.IntN(3)), Key: d.key(), RangeEnd: d.end()}}}
}

// A front, a replica that executes everything, and one that restores after each compaction have the same bytes.
func TestRandomHistories(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for seed := range uint64(6) {
		g, d := newGroup(t, 2), dice{rand.New(rand.NewPCG(seed, 1))}
		first := g.front.View()
		for range 500 {
			r := d.request(g.revision())
			if o := g.do(r); r.Compaction != nil && o.Err == nil {
				g.same()
			}
			if d.IntN(10) == 0 {
				g.execute(Renew("", d.Int64N(5)))
				g.pass(time.Duration(d.IntN(6000)) * time.Millisecond)
			}
		}
		g.same()
		if g.front.View() != first || g.revision() < 100 {
			t.Errorf("seed %d: a request made the store panic, or few wrote: revision %d", seed, g.revision())
		}
	}
}

// No payload makes stores differ, or panic beyond what is taken back.
func FuzzUpdate(f *testing.F) {
	d, now := dice{rand.New(rand.NewPCG(1, 1))}, time.Unix(1_800_000_000, 0)
	for range 30 {
		if r, err := Etcd(d.request(3)); err == nil && len(r) < 500 {
			f.Add(EncodeUpdate(now, []Item{{1, r}, {2, Renew("", 1)}}))
		}
	}
	f.Add(EncodeUpdate(now, []Item{{1, Request{beginKind, 1}}, {2, Request{loadKind, 1, 2, 0, 1, 1, 'k'}},
		{3, Request{endKind, 1, 0, 0, 0, 0, 0, 0, 0}}, {4, Request{partKind, 1, 2, 0, 1, etcdKind}}}))
	f.Fuzz(func(t *testing.T, payload []byte) {
		g := newGroup(t, 1)
		g.deliver(payload)
		g.same()
		g.do(put("k01", []byte("v"), 0))
		g.deliver(payload)
		g.do(compact(g.revision()))
		g.same()
	})
}
