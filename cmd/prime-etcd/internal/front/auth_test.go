package front

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/auth"
	epb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/metadata"

	"github.com/primebft/prime/cmd/prime-etcd/internal/token"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

// enableAuth makes the users root, and ada, who may read and write what begins with "ada".
func enableAuth(ctx context.Context, c *clientv3.Client) {
	for _, name := range []string{"root", "ada"} {
		must(c.UserAdd(ctx, name, name))
		must(c.RoleAdd(ctx, name))
		must(c.UserGrantRole(ctx, name, name))
	}
	must(c.RoleGrantPermission(ctx, "ada", "ada", "adb", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(c.AuthEnable(ctx))
}

func bearing(ctx context.Context, text string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, text)
}

//make:test-slow
func TestRights(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	nobody := f.client(t)
	is(t, errorOf(nobody.Authenticate(ctx, "ada", "ada")), rpctypes.ErrAuthNotEnabled)
	enableAuth(ctx, nobody)
	is(t, errorOf(nobody.Authenticate(ctx, "ada", "wrong")), rpctypes.ErrAuthFailed)
	root, ada := f.as(t, "root"), f.as(t, "ada")
	lease := must(root.Grant(ctx, 600)).ID
	must(root.Put(ctx, "secret", "", clientv3.WithLease(lease)))
	must(ada.Put(ctx, "ada/1", ""))
	must(ada.Get(ctx, "ada/1"))
	must(ada.TimeToLive(ctx, lease))
	must(root.KeepAliveOnce(ctx, lease))
	for c, want := range map[*clientv3.Client]error{nobody: rpctypes.ErrUserEmpty, ada: rpctypes.ErrPermissionDenied} {
		kv, maintenance := pb.NewKVClient(c.ActiveConnection()), pb.NewMaintenanceClient(c.ActiveConnection())
		for i, err := range []error{
			errorOf(c.Get(ctx, "secret")), errorOf(c.Get(ctx, "secret", clientv3.WithSerializable())),
			errorOf(must(kv.RangeStream(ctx, &pb.RangeRequest{Key: []byte("secret")})).Recv()),
			errorOf(c.Txn(ctx).Then(clientv3.OpGet("secret")).Commit()),
			errorOf(c.Put(ctx, "secret", "")), errorOf(c.Delete(ctx, "secret")), errorOf(c.Compact(ctx, 1)),
			errorOf(c.TimeToLive(ctx, lease, clientv3.WithAttachedKeys())), errorOf(c.Leases(ctx)),
			errorOf(c.Revoke(ctx, lease)), errorOf(c.KeepAliveOnce(ctx, lease)),
			errorOf(c.UserAdd(ctx, "eve", "eve")), errorOf(c.UserChangePassword(ctx, "root", "eve")),
			errorOf(c.UserList(ctx)), errorOf(c.AuthDisable(ctx)),
			errorOf(must(maintenance.Snapshot(ctx, &pb.SnapshotRequest{})).Recv()),
			errorOf(maintenance.Hash(ctx, &pb.HashRequest{})), errorOf(maintenance.HashKV(ctx, &pb.HashKVRequest{})),
			errorOf(maintenance.Defragment(ctx, &pb.DefragmentRequest{})),
			errorOf(maintenance.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: 1})),
		} {
			if rpctypes.Error(err) != want {
				t.Errorf("%d: %v; want %v", i, err, want)
			}
		}
		r := <-c.Watch(ctx, "secret", clientv3.WithRev(1))
		if err := r.Err(); err == nil || !strings.Contains(err.Error(), want.Error()) {
			t.Errorf("watch: %v; want %v", err, want)
		}
	}
	is(t, errorOf(nobody.Grant(ctx, 5)), rpctypes.ErrUserEmpty)
	is(t, errorOf(nobody.MemberList(ctx)), rpctypes.ErrUserEmpty)
	is(t, errorOf(nobody.AlarmList(ctx)), rpctypes.ErrUserEmpty)
	if r := must(ada.UserGet(ctx, "ada")); len(r.Roles) != 1 || r.Header.MemberId != f.memberID {
		t.Error(r)
	}
	must(root.AuthDisable(ctx))
	must(ada.Get(ctx, "secret"))
}

//make:test-slow
func TestTokensAcrossFronts(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 2), patient(t)
	first, second := serve(t, Options{Store: stores[0]}), serve(t, Options{Store: stores[1]})
	// A stock client tries a token that does not count a hundred times.
	a, b := first.client(t), second.dial(t, clientv3.Config{MaxUnaryRetries: 1})
	enableAuth(ctx, a)
	root := first.as(t, "root")
	expect := func(text string, want error) {
		t.Helper()
		is(t, errorOf(b.Put(bearing(ctx, text), "ada", "")), want)
		is(t, errorOf(b.Get(bearing(ctx, text), "ada", clientv3.WithSerializable())), want)
	}
	text := must(a.Authenticate(ctx, "ada", "ada")).Token
	expect(text, nil)
	expect("made up", rpctypes.ErrInvalidAuthToken)

	claims, _ := first.tokens.Check(text)
	expect(token.Sign(ed25519.NewKeyFromSeed(make([]byte, 32)), first.cluster, claims), rpctypes.ErrInvalidAuthToken)
	claims.Expires = time.Now().Add(-time.Minute)
	expired := token.Sign(stores[0].Key(), first.cluster, claims)
	expect(expired, rpctypes.ErrInvalidAuthToken)
	stream := metadata.NewIncomingContext(ctx, metadata.Pairs(rpctypes.TokenFieldNameGRPC, expired))
	stream = context.WithValue(stream, beganKey{}, claims.Expires.Add(-time.Second))
	is(t, errorOf(first.user(stream, stores[0].View())), nil)

	must(root.UserChangePassword(ctx, "ada", "ada"))
	expect(text, rpctypes.ErrInvalidAuthToken)
	is(t, errorOf(first.user(stream, stores[0].View())), auth.ErrInvalidAuthToken)

	text = must(a.Authenticate(ctx, "ada", "ada")).Token
	must(root.UserDelete(ctx, "ada"))
	expect(text, rpctypes.ErrInvalidAuthToken)
	must(root.UserAdd(ctx, "ada", "ada"))
	expect(text, rpctypes.ErrInvalidAuthToken)
}

// authority makes TLS configurations that trust each other.
func authority() func(commonName string) *tls.Config {
	key := ed25519.NewKeyFromSeed(make([]byte, 32))
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "authority"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true}
	ca = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key))))
	pool := x509.NewCertPool()
	pool.AddCert(ca)
	return func(commonName string) *tls.Config {
		leaf := &x509.Certificate{Subject: pkix.Name{CommonName: commonName}, NotAfter: ca.NotAfter,
			IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
		raw := must(x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), key))
		return &tls.Config{RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
			Certificates: []tls.Certificate{{Certificate: [][]byte{raw}, PrivateKey: key}}}
	}
}

//make:test-slow
func TestClientCertificates(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	store, ctx, certify := verifiedtest.Start(t, 1)[0], patient(t), authority()
	// The front's own certificate names root: the gateway must not call with it.
	f := serve(t, Options{Store: store, TLS: certify("root"), ClientCertAuth: true})
	root, ada := f.dial(t, clientv3.Config{TLS: certify("root")}), f.dial(t, clientv3.Config{TLS: certify("ada")})
	enableAuth(ctx, root)
	must(root.Put(ctx, "secret", ""))
	must(ada.Put(ctx, "ada", ""))
	must(ada.Get(ctx, "ada"))
	is(t, errorOf(ada.Get(ctx, "secret")), rpctypes.ErrPermissionDenied)
	is(t, errorOf(ada.Put(ctx, "secret", "")), rpctypes.ErrPermissionDenied)
	must(ada.Get(bearing(ctx, must(ada.Authenticate(ctx, "root", "root")).Token), "secret"))

	const secret = `{"key":"c2VjcmV0"}`
	says(t, f.fetch(t, certify("root"), "/v3/kv/range", secret), 400, "CommonName")
	says(t, f.fetch(t, certify(""), "/v3/kv/range", secret), 400, "user name is empty")
	says(t, f.fetch(t, certify("ada"), "/health", ""), 200, "true")

	onlyTLS := serve(t, Options{Store: store, TLS: certify("root")})
	is(t, errorOf(onlyTLS.dial(t, clientv3.Config{TLS: certify("root")}).Get(ctx, "secret")), rpctypes.ErrUserEmpty)

	without := must(tls.Dial("tcp", f.address, &tls.Config{RootCAs: certify("").RootCAs}))
	defer without.Close()
	if _, err := io.ReadAll(without); err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Error(err)
	}
}

//make:test-slow
func TestLocksAndElections(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	enableAuth(ctx, f.client(t))
	ada := f.as(t, "ada")
	locks, elections := v3lockpb.NewLockClient(ada.ActiveConnection()), epb.NewElectionClient(ada.ActiveConnection())
	lock := func(ctx context.Context, name string) (*v3lockpb.LockResponse, error) {
		return locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte(name), Lease: int64(must(ada.Grant(ctx, 600)).ID)})
	}
	is(t, rpctypes.Error(errorOf(lock(ctx, "secret"))), rpctypes.ErrPermissionDenied)
	held := must(lock(ctx, "ada"))
	queue := ada.Watch(ctx, "ada/", clientv3.WithPrefix())
	impatient, giveUp := context.WithCancel(ctx)
	go lock(impatient, "ada")
	<-queue
	giveUp()
	if r := <-queue; r.Events[0].Type != clientv3.EventTypeDelete {
		t.Errorf("who gives up stays in the queue: %+v", r)
	}
	next := make(chan *v3lockpb.LockResponse)
	go func() { next <- must(lock(ctx, "ada")) }()
	<-queue
	freed := must(locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: held.Key}))
	if r := <-next; r.Header.Revision < freed.Header.Revision {
		t.Errorf("%v before %v", r, freed)
	}

	name := []byte("ada's seat")
	won := must(elections.Campaign(ctx, &epb.CampaignRequest{Name: name, Value: []byte("1")}))
	news := must(elections.Observe(ctx, &epb.LeaderRequest{Name: name}))
	must(news.Recv())
	must(elections.Proclaim(ctx, &epb.ProclaimRequest{Leader: won.Leader, Value: []byte("2")}))
	if r := must(news.Recv()); string(r.Kv.Value) != "2" {
		t.Error(r)
	}
	must(elections.Resign(ctx, &epb.ResignRequest{Leader: won.Leader}))
	if r, err := elections.Leader(ctx, &epb.LeaderRequest{Name: name}); err == nil {
		t.Error(r)
	}
}
