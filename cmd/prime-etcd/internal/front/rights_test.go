package front

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/auth"
	epb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/token"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

// An idle watch ends when its rights are withdrawn at another frontend.
func TestWatchesEndWithTheirRights(t *testing.T) {
	long(t)
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 2), patient(t)
	c, root := serve(t, Options{Store: stores[0]}).client(t), serve(t, Options{Store: stores[1]}).as(t, "root")
	enableAuth(ctx, c)
	watch := func(text string) (pb.Watch_WatchClient, *pb.WatchResponse) {
		stream := must(pb.NewWatchClient(c.ActiveConnection()).Watch(bearing(ctx, text)))
		is(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}), nil)
		return stream, must(stream.Recv())
	}
	denied, invalid := rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCInvalidAuthToken
	for name, test := range map[string]struct {
		change func(name string)
		want   error
	}{
		"password":     {func(n string) { must(root.UserChangePassword(ctx, n, "new")) }, invalid},
		"deleted user": {func(n string) { must(root.UserDelete(ctx, n)) }, invalid},
		"off and on":   {func(string) { must(root.AuthDisable(ctx)); must(root.AuthEnable(ctx)) }, invalid},
		"revoked role": {func(n string) { must(root.UserRevokeRole(ctx, n, n)) }, denied},
		"deleted role": {func(n string) { must(root.RoleDelete(ctx, n)) }, denied},
		"permission":   {func(n string) { must(root.RoleRevokePermission(ctx, n, "k", "")) }, denied},
	} {
		must(root.UserAdd(ctx, name, name))
		must(root.RoleAdd(ctx, name))
		must(root.UserGrantRole(ctx, name, name))
		must(root.RoleGrantPermission(ctx, name, "k", "", clientv3.PermissionType(clientv3.PermRead)))
		text := must(c.Authenticate(ctx, name, name)).Token
		stream, created := watch(text)
		test.change(name)
		r, err := stream.Recv()
		if created.Canceled || test.want == invalid && status.Code(err) != codes.Unavailable ||
			test.want == denied && r.GetCancelReason() != denied.Error() {
			t.Errorf("%s: after %v: %v, %v", name, created, r, err)
		}
		if _, again := watch(text); again.CancelReason != test.want.Error() {
			t.Errorf("%s: the resumed watch gets %v", name, again)
		}
	}
}

// A waiting Lock keeps its place if its client can log in again. Other calls return the reason why they end.
//
//make:test-slow
func TestWaitingCallsEndWithTheirRights(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	c := f.dial(t, clientv3.Config{MaxUnaryRetries: 1})
	enableAuth(ctx, c)
	root, ada, name := f.as(t, "root"), f.as(t, "ada"), []byte("ada")
	old := bearing(ctx, must(c.Authenticate(ctx, "ada", "ada")).Token)
	elections := epb.NewElectionClient(c.ActiveConnection())
	lease := func() int64 { return int64(must(root.Grant(ctx, 600)).ID) }
	leader := must(elections.Campaign(old, &epb.CampaignRequest{Name: name, Lease: lease()})).Leader
	observer := must(elections.Observe(old, &epb.LeaderRequest{Name: name}))
	must(observer.Recv())
	queue, locked, elected := root.Watch(ctx, "ada/", clientv3.WithPrefix()), make(chan error, 1), make(chan error, 1)
	go func() {
		locks := v3lockpb.NewLockClient(ada.ActiveConnection())
		locked <- errorOf(locks.Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: lease()}))
	}()
	<-queue
	go func() { elected <- errorOf(elections.Campaign(old, &epb.CampaignRequest{Name: name, Lease: lease()})) }()
	<-queue
	must(root.UserChangePassword(ctx, "ada", "ada"))
	is(t, <-elected, rpctypes.ErrGRPCInvalidAuthToken)
	is(t, errorOf(observer.Recv()), rpctypes.ErrGRPCInvalidAuthToken)
	must(root.Delete(ctx, string(leader.Key)))
	is(t, <-locked, nil)
}

// download is a snapshot stream that calls a function for each response.
type download struct {
	unread[pb.SnapshotResponse]
	received func()
}

func (d download) Send(*pb.SnapshotResponse) error { d.received(); return nil }

func incoming(ctx context.Context, text string) context.Context {
	return lasting(metadata.NewIncomingContext(ctx, metadata.Pairs(rpctypes.TokenFieldNameGRPC, text)))
}

//make:test-slow
func TestSnapshotEndsWithItsToken(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	enableAuth(ctx, f.client(t))
	root, responses := f.as(t, "root"), 0
	call := incoming(ctx, must(root.Authenticate(ctx, "root", "root")).Token)
	is(t, maintenanceService{s: f.Server}.Snapshot(nil, download{unread[pb.SnapshotResponse]{ctx: call}, func() {
		responses++
		must(root.UserChangePassword(ctx, "root", "root"))
	}}), auth.ErrInvalidAuthToken)
	if responses != 1 {
		t.Errorf("%d responses", responses)
	}
}

//make:test-slow
func TestRecheckDoesNotExtendAToken(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	call, claims := incoming(ctx, ""), token.Claims{Expires: time.Now().Add(time.Hour)}
	f.useToken(call, claims)
	claims.Expires = time.Now().Add(time.Minute) // a use would now extend it
	if !f.useToken(context.WithValue(call, recheckKey{}, true), claims) || len(f.upkeep.sessions.local.All()) > 0 {
		t.Errorf("the token was refused or extended: %v", f.upkeep.sessions.local.All())
	}
}
