package front

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

func TestKeysAcrossFronts(t *testing.T) {
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 2), patient(t)
	a, b := serve(t, Options{Store: stores[0]}).client(t), serve(t, Options{Store: stores[1]}).client(t)
	var last int64
	for i := range 10 {
		value := fmt.Sprint(i)
		put := must(a.Put(ctx, "k", value))
		got := must(b.Get(ctx, "k"))
		if string(got.Kvs[0].Value) != value || got.Header.Revision != put.Header.Revision ||
			got.Header.ClusterId != put.Header.ClusterId || got.Header.MemberId == put.Header.MemberId {
			t.Fatalf("%v after %v", got, put)
		}
		last = must(a.Put(ctx, "k", "again")).Header.Revision
		if !must(b.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("k"), "=", last)).Commit()).Succeeded {
			t.Fatal("a compare has missed a put")
		}
	}
	changes := b.Watch(ctx, "k", clientv3.WithPrevKV(), clientv3.WithFilterPut())
	done := must(a.Txn(ctx).Then(clientv3.OpPut("k", "last"), clientv3.OpGet("k")).Commit())
	if string(done.Responses[1].GetResponseRange().Kvs[0].Value) != "last" {
		t.Error(done)
	}
	must(a.Delete(ctx, "k"))
	if r := <-changes; len(r.Events) != 1 || string(r.Events[0].PrevKv.Value) != "last" {
		t.Errorf("%+v", r)
	}
	must(b.Compact(ctx, last))
	is(t, errorOf(a.Get(ctx, "k", clientv3.WithRev(last-1))), rpctypes.ErrCompacted)
	if r := <-a.Watch(ctx, "k", clientv3.WithRev(1)); r.CompactRevision != last {
		t.Errorf("%+v", r)
	}
	is(t, errorOf(a.Compact(ctx, last)), rpctypes.ErrCompacted)
	is(t, errorOf(a.Get(ctx, "k", clientv3.WithRev(1000), clientv3.WithSerializable())), rpctypes.ErrFutureRev)
	is(t, errorOf(a.Get(ctx, "")), rpctypes.ErrEmptyKey)
	is(t, errorOf(a.Put(ctx, "", "")), rpctypes.ErrEmptyKey)
	is(t, errorOf(a.Put(ctx, "none", "", clientv3.WithIgnoreValue())), rpctypes.ErrKeyNotFound)
	is(t, errorOf(a.Put(ctx, "k", "", clientv3.WithLease(5))), rpctypes.ErrLeaseNotFound)
	is(t, errorOf(a.Txn(ctx).Then(clientv3.OpPut("k", ""), clientv3.OpDelete("k")).Commit()), rpctypes.ErrDuplicateKey)
	is(t, errorOf(a.Txn(ctx).Then(slices.Repeat([]clientv3.Op{clientv3.OpGet("k")}, 129)...).Commit()),
		rpctypes.ErrTooManyOps)
}

//make:test-slow
func TestRangeStreamAddsUpToRange(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	c := f.client(t)
	var puts []clientv3.Op
	for i := range 100 {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("k%02d", i), "v"))
	}
	must(c.Txn(ctx).Then(puts...).Commit())
	must(c.Delete(ctx, "k50"))
	must(c.Put(ctx, "k03", "later"))
	kv := pb.NewKVClient(c.ActiveConnection())
	for _, r := range []*pb.RangeRequest{{}, {Limit: 1}, {Limit: 10}, {Limit: 11}, {Limit: 99}, {Limit: 500},
		{Revision: 2}, {Revision: 1}, {CountOnly: true}, {KeysOnly: true, Limit: 60}, {Limit: -1, Revision: -1},
		{SortTarget: pb.RangeRequest_MOD}, {SortTarget: pb.RangeRequest_MOD, Limit: 30}} {
		r.Key, r.RangeEnd = []byte("k"), []byte("l")
		stream, got := must(kv.RangeStream(ctx, r)), &pb.RangeResponse{}
		for part, err := stream.Recv(); !errors.Is(err, io.EOF); part, err = stream.Recv() {
			proto.Merge(got, must(part, err).RangeResponse)
		}
		if want := must(kv.Range(ctx, r)); !proto.Equal(got, want) {
			t.Errorf("%v: %d keys of %d; want %d of %d", r, len(got.Kvs), got.Count, len(want.Kvs), want.Count)
		}
	}
	for _, r := range []*pb.RangeRequest{{MinModRevision: 1}, {SortOrder: pb.RangeRequest_DESCEND}} {
		r.Key = []byte("k")
		if _, err := must(kv.RangeStream(ctx, r)).Recv(); status.Code(err) != codes.Unimplemented {
			t.Errorf("%v: %v", r, err)
		}
	}
}

//make:test-slow
func TestQuietWatchesAreNotified(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := serve(t, Options{Store: verifiedtest.Start(t, 1)[0], ProgressInterval: 1}).client(t)
	ctx := clientv3.WithRequireLeader(patient(t))
	revision := must(c.Put(ctx, "other", "")).Header.Revision
	if r := <-c.Watch(ctx, "k", clientv3.WithProgressNotify()); !r.IsProgressNotify() || r.Header.Revision != revision {
		t.Errorf("%+v", r)
	}
}

func TestLeases(t *testing.T) {
	f, ctx := start(t, func(l *limits) { l.renewals, l.renewalsOfStream = 6, 4 })
	c := f.client(t)
	id := must(c.Grant(ctx, 600)).ID
	must(c.Put(ctx, "k", "", clientv3.WithLease(id)))
	left := must(c.TimeToLive(ctx, id, clientv3.WithAttachedKeys()))
	if left.GrantedTTL != 600 || left.TTL < 400 || left.TTL > 600 || len(left.Keys) != 1 {
		t.Errorf("%+v", left)
	}
	must(pb.NewLeaseClient(c.ActiveConnection()).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: -1, TTL: 6000}))
	if all := must(c.Leases(ctx)).Leases; len(all) != 2 || all[0].ID != id {
		t.Errorf("%v; want the one that ends first before the other", all)
	}
	stream := must(pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx))
	for i := range int64(20) { // more than are submitted at once, and most of them for no lease
		is(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id) - i%3}), nil)
	}
	is(t, stream.CloseSend(), nil)
	for i := range int64(20) {
		if r := must(stream.Recv()); r.ID != int64(id)-i%3 || (r.TTL > 400 && r.TTL <= 600) != (i%3 == 0) {
			t.Fatalf("%d: %v", i, r)
		}
	}
	is(t, errorOf(stream.Recv()), io.EOF)
	must(c.Revoke(ctx, id))
	if must(c.Get(ctx, "k")).Count != 0 || must(c.TimeToLive(ctx, id)).TTL != -1 {
		t.Error("the lease is still there")
	}
	is(t, errorOf(c.Revoke(ctx, id)), rpctypes.ErrLeaseNotFound)
	is(t, errorOf(c.Grant(ctx, clientv3.MaxLeaseTTL+1)), rpctypes.ErrLeaseTTLTooLarge)
}

//make:test-slow
func TestMaintenance(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	c := f.client(t)
	revision := must(c.Put(ctx, "k", "a value to look for")).Header.Revision
	s := must(c.Status(ctx, f.url))
	if !strings.HasPrefix(s.Version, "3.7.") || s.Leader == 0 || s.Leader != s.Header.MemberId || s.RaftIndex == 0 {
		t.Error(s)
	}
	must(c.Defragment(ctx, f.url))
	maintenance := pb.NewMaintenanceClient(c.ActiveConnection())
	must(maintenance.Hash(ctx, &pb.HashRequest{}))
	if h := must(c.HashKV(ctx, f.url, 0)); h.Hash == 0 || h.HashRevision != revision {
		t.Error(h)
	}
	file := must(io.ReadAll(must(c.SnapshotWithVersion(ctx)).Snapshot))
	db, sum := file[:len(file)-sha256.Size], [sha256.Size]byte(file[len(file)-sha256.Size:])
	if sha256.Sum256(db) != sum || !bytes.Contains(db, []byte("a value to look for")) {
		t.Error("the snapshot is not whole")
	}
	must(maintenance.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}))
	is(t, errorOf(c.Put(ctx, "k", "")), rpctypes.ErrNoSpace)
	says(t, f.fetch(t, nil, "/health", ""), 503, `"health":"false"`, "ALARM NOSPACE")
	says(t, f.fetch(t, nil, "/health?exclude=NOSPACE", ""), 200, `"health":"true"`)
	if gone := must(c.AlarmDisarm(ctx, &clientv3.AlarmMember{})); len(gone.Alarms) != 1 {
		t.Error(gone)
	}
	must(c.Put(ctx, "k", ""))
	health := grpc_health_v1.NewHealthClient(c.ActiveConnection())
	if r := must(health.Check(ctx, &grpc_health_v1.HealthCheckRequest{})); r.Status.String() != "SERVING" {
		t.Error(r)
	}
}

//make:test-slow
func TestMembersLeadOnlyToTheFront(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	c := f.client(t)
	is(t, c.Sync(ctx), nil)
	if got := c.Endpoints(); !slices.Equal(got, []string{f.url}) {
		t.Error(got)
	}
	if r := must(c.MemberList(ctx)); len(r.Members) != 5 || r.Members[0].ID != r.Header.MemberId {
		t.Error(r)
	}
	unknown := c.ActiveConnection().Invoke(ctx, "/etcdserverpb.KV/Swap", &pb.PutRequest{}, &pb.PutResponse{})
	for name, err := range map[string]error{
		"MemberAdd":             errorOf(c.MemberAdd(ctx, []string{f.url})),
		"MemberRemove":          errorOf(c.MemberRemove(ctx, 1)),
		"MemberUpdate":          errorOf(c.MemberUpdate(ctx, 1, []string{f.url})),
		"MemberPromote":         errorOf(c.MemberPromote(ctx, 1)),
		"MoveLeader":            errorOf(c.MoveLeader(ctx, 1)),
		"Downgrade":             errorOf(c.Downgrade(ctx, clientv3.DowngradeValidate, "3.6")),
		"/etcdserverpb.KV/Swap": unknown,
	} {
		if status.Code(err) != codes.Unimplemented || !strings.Contains(err.Error(), "has no "+name+": ") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
