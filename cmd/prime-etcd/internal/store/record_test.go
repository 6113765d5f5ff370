package store

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func init() {
	replayed, recordedVersions = Options{Cluster: [32]byte{7}}, NewestVersion+1
}

// TestRecord records the history and the digests of a new version. Versions 0 to 3 are released, and never change.
//
//	PRIME_ETCD_RECORD=4 go test -run 'TestRecord$' ./internal/store
func TestRecord(t *testing.T) {
	version, err := strconv.Atoi(os.Getenv("PRIME_ETCD_RECORD"))
	if err != nil {
		t.Skip("set PRIME_ETCD_RECORD to the version to record")
	}
	g := newGroup(t, 0)
	g.version, g.recorded = 0, []byte{}
	g.recordImport()
	g.version = version
	g.recordRandom(400, "")
	g.recordLimits()
	g.recordCompactions()
	g.recordAuth()
	g.recordVersion1()
	g.recordVersion3()
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	_, err = w.Write(g.recorded)
	if err := errors.Join(err, w.Close(), os.WriteFile(historyFile(version), packed.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(digestFile(version), []byte(strings.Join(replay(t, version), "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

func (g *group) recordImport() {
	from := newGroup(g.t, 0)
	from.fill(20, 1)
	from.must(txn(deleteOp("0000", "0010")))
	from.must(compact(5))
	from.must(grantLease(3, 6))
	from.must(put("leased", nil, 3))
	_, err := ReadSnapshot(export(g.t.(*testing.T), from.front), 5, 100_000, nil, func(r Request, _, _ int64) error {
		return g.execute(r).Err
	})
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *group) recordRandom(requests int, users ...string) {
	d := dice{rand.New(rand.NewPCG(uint64(requests), 1))}
	for range requests {
		user := users[d.IntN(len(users))]
		r := by(user, d.request(g.revision()))
		if len(r.Put.GetValue()) > 3000 {
			r.Put.Value = r.Put.Value[:3000]
		}
		if d.IntN(30) == 0 {
			withField(r, r, 77)
		}
		if g.do(r); d.IntN(10) == 0 {
			g.execute(Renew(user, d.Int64N(5)))
			g.pass(time.Duration(d.IntN(6000)) * time.Millisecond)
		}
	}
}

// recordLimits has requests on both sides of limits.
func (g *group) recordLimits() {
	for _, n := range []int{TxnOps, TxnOps + 1} {
		g.do(txn(append(slices.Repeat(ops(deleteOp("x", "y")), n-1), putOp("ops"))...))
		g.do(put("bytes", make([]byte, RequestBytes-20+(n-TxnOps)*20), 0))
	}
	whole, _ := Etcd(put("parts", make([]byte, 250), 0))
	parts, _ := whole.Parts(1, 128)
	for _, r := range slices.Concat(parts, parts[:1], []Request{SetQuota("", 1<<20), whole, SetQuota("", 1<<30), whole}) {
		g.execute(r)
	}
	g.must(&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE,
		MemberID: MemberID(frontKey), Alarm: pb.AlarmType_NOSPACE}})
	for _, off := range []time.Duration{5000, 5001, -30_000, -30_001} {
		g.deliver(EncodeUpdate(g.now.Add(off*time.Millisecond), []Item{{1, whole}}))
	}
}

// recordCompactions leaves many sparse segments, and more entries than a step takes.
func (g *group) recordCompactions() {
	for i := range 400 {
		g.must(put(fmt.Sprint("sparse", i%4*i%7*i), bytes.Repeat([]byte{byte(i)}, 20_000), 0))
	}
	g.must(txn(deleteOp("sparse1", "sparse3")))
	for range 36 {
		g.must(manyPuts(0, 16, 0))
	}
	for round := range 3 {
		g.must(manyPuts(round, 16, 0))
	}
	g.must(txn(deleteOp("app/", "app0")))
	for _, each := range []int{80, 96} { // on both sides of the budget
		nested := txnOp(nil, nil)
		nested.GetRequestTxn().Compare = slices.Repeat([]*pb.Compare{{Key: []byte("app/"), RangeEnd: []byte("app0")}}, each)
		g.do(txn(nested, nested, nested, nested, putOp("budget")))
	}
	for i := range 3 * digestEvery { // so that snapshots are taken between steps
		if g.must(put("step", nil, 0)); i < 2 {
			g.must(compact(g.revision()))
		}
		if i%20 == 19 {
			g.pass(CompactionPause)
		}
	}
}

func (g *group) recordAuth() {
	for _, r := range []*pb.InternalRaftRequest{
		addUser("root"), grantRole("root", "root"), addUser("a"), addUser("b"), addRole("a"), addRole("b"),
		permit("a", authpb.Permission_READWRITE, "k", "k30"), permit("b", authpb.Permission_READ, "k", "\x00"),
		permit("b", authpb.Permission_WRITE, "k05", "k20"), permit("b", authpb.Permission_WRITE, "k20", "k35"),
		grantRole("a", "a"), grantRole("b", "b"), {AuthEnable: &pb.AuthEnableRequest{}},
	} {
		g.must(r)
	}
	g.recordRandom(300, "", "root", "root", "a", "a", "b", "b", "missing")
	for _, r := range []*pb.InternalRaftRequest{
		{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{Name: "u1", HashedPassword: "b3RoZXI="}},
		{AuthRoleRevokePermission: &pb.AuthRoleRevokePermissionRequest{Role: "a", Key: []byte("k"), RangeEnd: []byte("k30")}},
		{AuthUserRevokeRole: &pb.AuthUserRevokeRoleRequest{Name: "a", Role: "a"}},
		{AuthRoleDelete: &pb.AuthRoleDeleteRequest{Role: "b"}}, {AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "a"}},
		{AuthDisable: &pb.AuthDisableRequest{}},
	} {
		g.do(by("root", r))
	}
}

// recordVersion1 has the request kinds from version 1 on, which version 0 refuses.
func (g *group) recordVersion1() {
	g.must(grantLease(100, 60))
	g.must(put("expires", nil, 100))
	now := g.now.UnixMilli()
	for _, r := range []Request{
		SetLimits("", Limits{2 << 20, 200}), Expire(g.front.View().LeaseTimers()),
		ExtendTokens(now, []TokenUse{{ID: TokenID{1}, Used: now, Expires: now + 300_000}}),
		Announce(Frontend{Name: "a", URLs: []string{"http://a:1"}}), Withdraw(), Announce(Frontend{Name: "b"}),
		Raise(RaiseAlways, 0, g.now), AnnounceReplacing(Frontend{Name: "c"}, frontKey),
	} {
		g.execute(r)
	}
	g.do(txn(append(slices.Repeat(ops(deleteOp("x", "y")), 199), putOp("ops"))...))
	g.pass(time.Minute)
}

// recordVersion3 renews leases after raises, with snapshots in between.
func (g *group) recordVersion3() {
	before := g.now
	g.must(grantLease(200, 60))
	g.must(put("locked", nil, 200))
	for i := range 3 * digestEvery {
		g.pass(time.Second)
		g.execute([]Request{RaiseUnlessSince(before, g.now), Renew("", 200), Renew("", 201)}[i%3])
		switch i {
		case 10:
			g.must(grantLease(201, 20))
		case 2 * digestEvery:
			g.execute(Raise(RaiseAlways, 0, g.now))
		}
	}
}
