package store

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/auth"
	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

func TestUnknownVersion(t *testing.T) {
	g := newGroup(t, 0)
	const want = "supports versions up to 3; install a newer one"
	if err := g.front.Version(NewestVersion+1, 1); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Version: %v", err)
	}
	g.front.version.Store(NewestVersion + 1)
	err := open(t, Options{}).Restore(bytes.NewReader(saved(t, g.front)))
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Restore: %v", err)
	}
}

// A snapshot keeps its version, and a cluster that returns to version 0 writes snapshots of version 0 again.
func TestSwitchOfVersions(t *testing.T) {
	g, old := newGroup(t, 1), newGroup(t, 0)
	g.version, old.version = 0, 0
	if o := g.execute(SetLimits("", Limits{TxnOps: 1000})); o.Err != ErrVersion {
		t.Fatalf("a request of version 1 in version 0: %v", o.Err)
	}
	for _, g.version = range []int{0, 1, 0} {
		g.execute(SetLimits("", Limits{TxnOps: 1000}))
		g.must(put("k", nil, 0))
		old.must(put("k", nil, 0))
		g.same()
		g.same() // of the restored replica
		if same := bytes.Equal(saved(t, g.front), saved(t, old.front)); same != (g.version == 0) ||
			(g.replicas[0].View().Limits() == DefaultLimits()) != same {
			t.Fatalf("version %d: the snapshot is that of version 0: %v; %+v", g.version, same, g.front.View().Limits())
		}
	}
}

func withField(r *pb.InternalRaftRequest, in protoreflect.ProtoMessage, n protowire.Number) *pb.InternalRaftRequest {
	in.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, n, protowire.VarintType), 1))
	return r
}

func TestUnknownFieldsAndKinds(t *testing.T) {
	top, nested, mistyped := put("k", nil, 0), txn(txnOp(ops(putOp("k")), nil)), put("k", nil, 0)
	for _, r := range []*pb.InternalRaftRequest{
		withField(top, top, 77), withField(mistyped, mistyped.Put, 2),
		withField(nested, nested.Txn.Success[0].GetRequestTxn().Success[0].GetRequestPut(), 7),
	} {
		g := newGroup(t, 0)
		g.refuses(r, errUnknownField)
		fromFrontend, err := Etcd(r)
		if err != nil || g.execute(fromFrontend).Err != nil || g.revision() != 2 {
			t.Errorf("%v through a frontend: %v, %v", r, err, g.outcome.Err)
		}
		g.version = 0
		g.must(r)
	}
	g := newGroup(t, 0)
	g.pass(0)
	before := saved(t, g.front)
	for _, r := range []Request{{0}, {200, 0, 0}, append(SetLimits("", Limits{TxnOps: 5}), 0), {beginKind, 1, 0},
		append(SetQuota("", 1<<20), 0), {expireKind, 1}} {
		if o := g.execute(r); o.Err != errNoRequest || !bytes.Equal(saved(t, g.front), before) {
			t.Errorf("request %v: %v", r, o.Err)
		}
	}
}

// A field that etcd's packages know and knownFields does not, as after an update of them, has no effect in version 0.
func TestFieldOfALaterEtcd(t *testing.T) {
	const leaseField = 3
	fields := requestSchema[4].nested
	defer func(f field) { fields[leaseField] = f }(fields[leaseField])
	delete(fields, leaseField)
	g := newGroup(t, 0)
	g.refuses(put("k", nil, 7), errUnknownField)
	g.version = 0
	g.must(put("k", nil, 7)) // the lease does not exist
}

// This fails when an update of etcd's packages adds a field or an enumeration value. Frontends drop a new field until a
// new store version lists it. A new value of a compare or a permission must keep its old meaning in the old versions.
func TestKnownFieldsAreEtcds(t *testing.T) {
	for name, numbers := range knownFields {
		d := pb.File_rpc_proto.Messages().ByName(name)
		for _, file := range []protoreflect.FileDescriptor{pb.File_raft_internal_proto, authpb.File_auth_proto} {
			if d == nil {
				d = file.Messages().ByName(name)
			}
		}
		if d.Fields().Len() != len(numbers) {
			t.Errorf("%s has %d fields, of which the store knows %d", name, d.Fields().Len(), len(numbers))
		}
	}
	got := []int{len(pb.Compare_CompareResult_name), len(pb.Compare_CompareTarget_name), len(authpb.Permission_Type_name)}
	if !slices.Equal(got, []int{4, 5, 3}) {
		t.Errorf("compare results, compare targets and permission types: %v", got)
	}
}

func TestLiveLimits(t *testing.T) {
	g := newGroup(t, 1)
	wide := txn(slices.Repeat(ops(deleteOp("a", "b")), 1000)...)
	g.refuses(wide, rpctypes.ErrGRPCTooManyOps)
	for _, l := range []Limits{{RequestBytes: MaxRequestBytes + 1}, {RequestBytes: 1, TxnOps: 1000}, {TxnOps: -1}} {
		if o := g.execute(SetLimits("", l)); o.Err != errLimits || g.front.View().Limits() != DefaultLimits() {
			t.Errorf("%+v: %v", l, o.Err)
		}
	}
	g.execute(SetLimits("", Limits{TxnOps: 1000}))
	g.execute(SetLimits("", Limits{RequestBytes: MinRequestBytes}))
	g.same()
	g.must(wide)
	g.refuses(put("k", make([]byte, MinRequestBytes), 0), errNoRequest)
	deep := putOp("k")
	for range txnDepth + 1 {
		deep = txnOp(ops(deep), nil)
	}
	g.refuses(txn(deep), rpctypes.ErrGRPCTooManyOps)
	g.same()
	if o := tenant(t).execute(SetLimits("app", Limits{TxnOps: 1000})); o.Err != auth.ErrPermissionDenied {
		t.Errorf("a user who is not root: %v", o.Err)
	}
}

func TestLargestRequest(t *testing.T) {
	long(t)
	g := newGroup(t, 1)
	g.execute(SetLimits("", Limits{RequestBytes: MaxRequestBytes}))
	whole, err := g.front.View().Limits().Etcd(put("k", make([]byte, MaxRequestBytes-20), 0))
	if err != nil {
		t.Fatal(err)
	}
	parts, _ := whole.Parts(1, 1<<20)
	for _, part := range parts {
		if o := g.execute(part); o.Err != nil {
			t.Fatal(o.Err)
		}
	}
	g.same()
	g.has("k")
}

func TestExpireBeforeTheDeadline(t *testing.T) {
	g := newGroup(t, 1)
	for i, key := range []string{"a", "b"} {
		g.must(grantLease(int64(i+1), 10))
		g.must(put(key, nil, int64(i+1)))
	}
	g.pass(time.Millisecond)
	seen := g.front.View().LeaseTimers()
	g.execute(Renew("", 2)) // ordered after the frontend has decided
	g.execute(Expire(seen))
	g.has("b")
	g.same()
	want := LeaseCounts{Granted: 2, Renewed: 1, Expired: 1, Revoked: 1, Active: 1}
	if got := g.front.View().LeaseCounts(); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestReplicaLogsTheQuotaAlarm(t *testing.T) {
	var log strings.Builder
	g := newGroup(t, 0)
	g.replicas = append(g.replicas, open(t, Options{Log: slog.New(slog.NewTextHandler(&log, nil))}))
	g.execute(SetQuota("", leastQuota))
	for range 3 {
		g.refuses(put("k", make([]byte, leastQuota), 0), etcderrors.ErrNoSpace)
	}
	if strings.Count(log.String(), "NOSPACE") != 1 || !strings.Contains(log.String(), "prime-etcd quota") {
		t.Errorf("the log is %q", log.String())
	}
}

func TestMalformedSections(t *testing.T) {
	s := open(t, Options{})
	w := codec.Writer{1, 0}
	w.Bytes([]byte{1, 1}) // limits that are too low
	for range s.sections()[2:] {
		w.Bytes(nil)
	}
	trailer, err := s.decodeTrailer(codec.NewReader(w))
	if err != nil || s.restoreTrailer(trailer) == nil {
		t.Errorf("the section is accepted: %v", err)
	}
}
