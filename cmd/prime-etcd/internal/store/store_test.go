package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/auth"
	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/primebft/prime/config"
)

func (g *group) keys() (keys string) {
	found, err := g.front.View().KV.Range(context.Background(), []byte{0}, []byte{}, mvcc.RangeOptions{})
	if err != nil {
		g.t.Fatal(err)
	}
	for _, kv := range found.KVs {
		keys += string(kv.Key)
	}
	return keys
}

func (g *group) has(want string) {
	g.t.Helper()
	if got := g.keys(); got != want {
		g.t.Fatalf("keys %q, want %q", got, want)
	}
}

func (g *group) refuses(r *pb.InternalRaftRequest, want error) {
	g.t.Helper()
	before := g.revision()
	if o := g.do(r); !errors.Is(o.Err, want) || g.revision() != before {
		g.t.Fatalf("%.200v: %v at revision %d, want %v at %d", r, o.Err, g.revision(), want, before)
	}
}

func putOp(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}
}

func deleteOp(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func txnOp(success, failure []*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: success, Failure: failure}}}
}

func ops(all ...*pb.RequestOp) []*pb.RequestOp { return all }

func txn(all ...*pb.RequestOp) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: all}}
}

func TestChecks(t *testing.T) {
	g := newGroup(t, 1)
	g.must(put("k", nil, 0))
	wide := txnOp(slices.Repeat(ops(deleteOp("a", "b")), 64), slices.Repeat(ops(deleteOp("a", "b")), 64))
	many := txnOp(slices.Repeat(ops(deleteOp("a", "")), 64), slices.Repeat(ops(deleteOp("a", "")), 64))
	for want, requests := range map[error][]*pb.InternalRaftRequest{
		rpctypes.ErrGRPCDuplicateKey: {
			txn(deleteOp("a", "\x00"), putOp("k")), // etcd takes this one, and loses k at the next compaction
			txn(txnOp(ops(putOp("k")), nil), txnOp(nil, ops(deleteOp("a", "z")))),
			txn(putOp("k"), txnOp(ops(putOp("k")), ops(putOp("k")))),
			txn(txnOp(ops(putOp("b")), ops(deleteOp("a", "z"))), putOp("k")),
		},
		rpctypes.ErrGRPCTooManyOps: {txn(slices.Repeat(ops(deleteOp("a", "")), TxnOps+1)...), txn(wide, wide, wide, wide),
			txn(slices.Repeat(ops(many), 40)...)},
		rpctypes.ErrGRPCEmptyKey: {put("", nil, 0), txn(txnOp(nil, ops(putOp(""))))},
		errPassword:              {{AuthUserAdd: &pb.AuthUserAddRequest{Name: "a", Password: "salted anew everywhere"}}},
		errName:                  {{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: strings.Repeat("r", nameBytes+1)}}},
		errAlarm:                 {{Alarm: &pb.AlarmRequest{Action: 7}}},
		errNoRequest: {{}, {Range: &pb.RangeRequest{Key: []byte("k")}}, put("k", make([]byte, RequestBytes), 0),
			{LeaseCheckpoint: &pb.LeaseCheckpointRequest{}}, {Put: put("k", nil, 0).Put, Compaction: compact(1).Compaction}},
	} {
		for _, r := range requests {
			g.refuses(r, want)
		}
	}
	g.must(txn(txnOp(ops(putOp("k")), ops(putOp("k"), deleteOp("a", "k"))), deleteOp("l", "\x00")))
	g.must(txn(txnOp(ops(putOp("k")), ops(deleteOp("a", "z")))))
	g.same()
}

// The index of leases is made wrong, so that etcd panics in the middle of a request.
func TestPanicWritesNothing(t *testing.T) {
	for _, r := range []*pb.InternalRaftRequest{
		{Put: &pb.PutRequest{Key: []byte("k"), IgnoreLease: true}},
		txn(putOp("a"), &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: []byte("k"), IgnoreLease: true}}}),
	} {
		g := newGroup(t, 2)
		g.must(grantLease(7, 100))
		g.must(put("k", nil, 7))
		for _, s := range append([]*Store{g.front}, g.replicas...) {
			s.View().leases.drop(7)
			clear(s.View().leases.byKey)
		}
		old := g.front.View()
		watch := old.KV.NewWatchStream()
		if _, err := watch.Watch(t.Context(), 0, []byte{0}, []byte{}, 0); err != nil {
			t.Fatal(err)
		}
		before := saved(t, g.front)
		g.refuses(r, errPanic)
		if <-old.Replaced; len(watch.Chan()) > 0 || !bytes.Equal(saved(t, g.front), before) {
			t.Fatal("a watcher, or the snapshot, has something of the request")
		}
		g.must(put("b", nil, 0))
		g.has("bk")
		g.same()
	}
}

func TestLeasesRunInOrderedTime(t *testing.T) {
	g := newGroup(t, 1)
	for i, ttl := range []int64{4, 4, 3, 3600, lease.MaxLeaseTTL} {
		g.must(grantLease(int64(9-i), ttl))
		g.must(put(string(rune('a'+i)), nil, int64(9-i)))
	}
	watch := g.front.View().KV.NewWatchStream()
	if _, err := watch.Watch(t.Context(), 0, []byte{0}, []byte{}, 0); err != nil {
		t.Fatal(err)
	}
	g.pass(1500 * time.Millisecond)
	g.pass(1499 * time.Millisecond)
	g.has("abcde")
	g.same()
	g.pass(1500 * time.Millisecond)
	for _, want := range "cba" { // by deadline, then by id
		if got := (<-watch.Chan()).Events[0].Kv.Key; string(got) != string(want) {
			t.Fatalf("%s has expired, want %c", got, want)
		}
	}
	g.must(grantLease(1, 5))
	g.pass(1600 * time.Millisecond)
	g.pass(4500 * time.Millisecond) // ordering stands still, while the renewal is on its way
	if o := g.execute(Renew("", 1)); o.Err != nil {
		t.Fatal(o.Err)
	}
	g.pass(2 * time.Second)
	hour, _ := g.front.View().Lease(6, false)
	g.pass(time.Minute) // an outage
	short, _ := g.front.View().Lease(1, false)
	long, _ := g.front.View().Lease(6, false)
	if short.Deadline.Sub(g.now) != 5*time.Second || long.Deadline != hour.Deadline {
		t.Fatalf("after the outage: %v left of 5s, and %v more for the long one", short.Deadline.Sub(g.now),
			long.Deadline.Sub(hour.Deadline))
	}
	g.pass(50 * time.Minute)
	if long, _ = g.front.View().Lease(6, false); long.Deadline.Sub(hour.Deadline) != 20*time.Minute {
		t.Fatalf("of 50 minutes, a lease of an hour gets back %v", long.Deadline.Sub(hour.Deadline))
	}
	g.has("de")
	g.same()
}

// A liar may let ordered time be behind, and may keep an update.
func TestClockOfAnUpdate(t *testing.T) {
	g := newGroup(t, 1)
	grant, _ := Etcd(grantLease(1, 10))
	for _, off := range []time.Duration{6 * time.Second, -31 * time.Second} {
		if o := g.deliver(EncodeUpdate(g.now.Add(off), []Item{{1, grant}})); o.Err != ErrClock {
			t.Fatalf("a clock that is off by %v: %v", off, o.Err)
		}
	}
	g.deliver(EncodeUpdate(g.now.Add(4*time.Second), []Item{{1, grant}}))
	if l, _ := g.front.View().Lease(1, false); l.Deadline.Sub(g.now) != 14*time.Second {
		t.Fatalf("the lease ends after %v of ordered time, before it does at its front", l.Deadline.Sub(g.now))
	}
}

func TestQuota(t *testing.T) {
	g := newGroup(t, 1)
	if o := g.execute(SetQuota("", 10_000)); o.Err != nil {
		t.Fatal(o.Err)
	}
	g.must(put("a", make([]byte, 6000), 0))
	g.refuses(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("a"), IgnoreValue: true}}, etcderrors.ErrNoSpace)
	g.same()
	g.refuses(put("b", nil, 0), etcderrors.ErrNoSpace)
	g.refuses(grantLease(1, 5), etcderrors.ErrNoSpace)
	g.must(txn(deleteOp("a", "")))
	g.must(compact(g.revision()))
	g.must(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE,
		MemberID: MemberID(frontKey), Alarm: pb.AlarmType_NOSPACE}})
	g.must(put("b", make([]byte, 6000), 0))
	g.same()
}

func TestLimitsOfTheState(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	g := newGroup(t, 1)
	g.must(put("k", make([]byte, 1<<20), 0))
	compares := slices.Repeat([]*pb.Compare{{Key: []byte("a"), RangeEnd: []byte{0}}}, 64)
	g.refuses(&pb.InternalRaftRequest{Txn: &pb.TxnRequest{Compare: compares}}, errCompares)

	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}}
	reads := txnOp(slices.Repeat(ops(read), 100), nil)
	if o := g.do(txn(reads, reads, reads, putOp("l"))); o.Err != errResponse {
		t.Fatalf("300 MiB of response: %v", o.Err)
	}
	g.has("kl")
	if _, err := g.front.View().ReadTxn(t.Context(), txn(reads, reads, reads).Txn); err != errResponse {
		t.Fatalf("the same without a write: %v", err)
	}

	role := func(n int) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: "r",
			Perm: &authpb.Permission{Key: make([]byte, authBytes/2-n)}}}
	}
	g.must(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "r"}})
	g.must(role(0))
	g.refuses(role(1), errAuthFull)

	alarm := func(member uint64) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member,
			Alarm: pb.AlarmType_NOSPACE}}
	}
	for member := range uint64(mostAlarms) {
		g.must(alarm(member))
	}
	g.refuses(alarm(99), errAlarms)
	g.same()
}

// Ranges that only count return nothing, and hold a front up all the same.
func TestCountsAreLimited(t *testing.T) {
	g := newGroup(t, 0)
	for i := range 60 {
		var all []*pb.RequestOp
		for j := range 100 {
			all = append(all, putOp(fmt.Sprint(i, "/", j)))
		}
		g.must(txn(all...))
	}
	count := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
		RequestRange: &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}}}
	counts := txnOp(slices.Repeat(ops(count), 120), nil)
	g.refuses(txn(counts, counts, counts), errBudget)
	g.version = 0
	g.refuses(txn(counts, counts, counts), errResponse)
	g.refuses(txn(counts, counts, counts, counts), rpctypes.ErrGRPCTooManyOps)
}

func TestReplicasReadNoPreviousValues(t *testing.T) {
	g := newGroup(t, 1)
	var all []*pb.RequestOp
	for i := range 10 {
		g.must(put(fmt.Sprint(i), make([]byte, 1<<20), 0))
		if i%2 == 0 {
			all = append(all, putOp(fmt.Sprint(i)))
			all[i].GetRequestPut().PrevKv = true
		} else {
			all = append(all, deleteOp(fmt.Sprint(i), ""))
			all[i].GetRequestDeleteRange().PrevKv = true
		}
	}
	r, _ := Etcd(txn(all...))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	g.replicas[0].execute(call{}, r)
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 6<<20 || g.replicas[0].View().kv.Rev() != 12 {
		t.Fatalf("%d bytes were allocated", after.TotalAlloc-before.TotalAlloc)
	}
}

func TestRights(t *testing.T) {
	g := newGroup(t, 1)
	as := func(user string, r *pb.InternalRaftRequest) *pb.InternalRaftRequest {
		r.Header = &pb.RequestHeader{Username: user}
		return r
	}
	for _, name := range []string{"root", "ann"} {
		g.must(&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: name}})
		g.must(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: name}})
		g.must(&pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: name, Role: name}})
	}
	g.must(&pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: "ann",
		Perm: &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("a")}}})
	g.must(grantLease(1, 60))
	g.must(put("b", nil, 1))
	g.must(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
	g.same()
	g.must(as("ann", put("a", nil, 0)))
	g.refuses(put("a", nil, 0), auth.ErrUserEmpty)
	for _, r := range []*pb.InternalRaftRequest{
		put("b", nil, 0), put("a", nil, 1), compact(2), {LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}},
		{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("a"), PrevKv: true}}, // replicas read no value for it
		{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT}},
	} {
		g.refuses(as("ann", r), auth.ErrPermissionDenied)
	}
	for _, r := range []Request{Renew("ann", 1), SetQuota("ann", 1<<40)} {
		if o := g.execute(r); o.Err != auth.ErrPermissionDenied {
			t.Fatalf("request of kind %d: %v", r[0], o.Err)
		}
	}
	g.must(as("root", txn(deleteOp("b", ""))))
	g.must(as("ann", put("a", nil, 1))) // the lease no longer has a key of somebody else
	g.same()
}

func TestParts(t *testing.T) {
	g := newGroup(t, 1)
	parts := func(id int) []Request {
		whole, _ := Etcd(put(fmt.Sprint(id), make([]byte, 250), 0))
		parts, err := whole.Parts(uint64(id), 128)
		if err != nil || len(parts) != 3 {
			t.Fatalf("%d parts: %v", len(parts), err)
		}
		return parts
	}
	for id := range PartsAtOnce + 1 {
		g.execute(parts(id)[0])
	}
	g.same()
	for _, lost := range []Request{parts(0)[1], parts(1)[2]} { // the oldest has given way; one is missing
		if o := g.execute(lost); o.Err != etcderrors.ErrTooManyRequests {
			t.Fatal(o.Err)
		}
	}
	g.execute(parts(1)[1])
	if o := g.execute(parts(1)[2]); o.Response.(*pb.PutResponse).Header.Revision != 2 {
		t.Fatal(o)
	}
	g.same()
	if g.pass(61 * time.Second); len(g.front.parts) > 0 {
		t.Fatalf("%d abandoned requests are kept", len(g.front.parts))
	}
	g.has("1")
}

func TestCheckCluster(t *testing.T) {
	err := CheckCluster(config.Cluster{Auth: config.AuthReplica, AnyClient: true, Reset: "operator"}, "cluster.toml")
	for _, field := range []string{"auth", "replicas_submit", "clients", "reset"} {
		if err == nil || !strings.Contains(err.Error(), "cluster.toml: "+field+": ") {
			t.Errorf("%s is not named: %v", field, err)
		}
	}
}

// As in etcd, a revision keeps its hash when it is compacted, for ten compactions.
func TestHashOutlivesItsCompaction(t *testing.T) {
	g := newGroup(t, 0)
	var hashes []mvcc.KeyValueHash
	for i := range rememberedHashes + 1 {
		g.must(put("stays", nil, 0))
		g.must(put(string(rune('a'+i%4)), []byte{byte(i)}, 0))
		g.must(txn(deleteOp(string(rune('a'+i%3)), "")))
		h, _, _ := g.front.View().HashKV(0)
		hashes = append(hashes, h)
		g.must(compact(h.Revision))
	}
	for i, want := range hashes {
		if got, _, err := g.front.View().HashKV(want.Revision); (err != nil) != (i == 0) || err == nil && got != want {
			t.Errorf("compaction %d: %v, %v; want %v", i, got, err, want)
		}
	}
}
