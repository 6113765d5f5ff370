package front

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"testing"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/auth"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/primebft/prime/cmd/prime-etcd/internal/oneport"
)

// disguised is a loopback listener whose connections report other addresses.
type disguised struct {
	net.Listener
	local, remote string
}

type disguisedConn struct {
	net.Conn
	as disguised
}

func (d disguised) Accept() (net.Conn, error) {
	c, err := d.Listener.Accept()
	return disguisedConn{c, d}, err
}

func (c disguisedConn) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.ParseIP(c.as.local)} }
func (c disguisedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.as.remote)} }

// between serves the same frontend on a port whose connections seem to be between the given addresses.
func (r running) between(local, remote string, secure bool) running {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go r.ServePort(disguised{l, local, remote}, oneport.Port{Plain: !secure, TLS: secure, GRPC: true, HTTP: true})
	scheme := "http://"
	if secure {
		scheme = "https://"
	}
	return running{r.Server, l.Addr().String(), scheme + l.Addr().String()}
}

func (r running) remote(secure bool) running { return r.between("192.0.2.7", "192.0.2.8", secure) }

const remedyFlag = "--allow-unauthenticated-clients"

func wantAnonymousRefusal(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), remedyFlag) {
		t.Errorf("%s: %v; want a refusal that names the remedy", what, err)
	}
}

// refusesAll calls every method of etcd's services.
func refusesAll(ctx context.Context, t *testing.T, s *Server, conn *grpc.ClientConn) {
	t.Helper()
	for service, info := range s.grpc.GetServiceInfo() {
		for _, method := range info.Methods {
			if name := "/" + service + "/" + method.Name; !strings.HasPrefix(name, healthService) {
				wantAnonymousRefusal(t, name, conn.Invoke(ctx, name, &emptypb.Empty{}, &emptypb.Empty{}))
			}
		}
	}
	must(grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{}))
}

//make:test-slow
func TestOtherMachinesNeedAuthentication(t *testing.T) {
	s, ctx := longStore(t)
	const secret = `{"key":"c2VjcmV0"}`
	certificate, onlyTLS := authority()("front"), authority()("front")
	onlyTLS.ClientAuth = tls.NoClientCert
	plain := serve(t, Options{Store: s, Transport: Transport{Exposed: true}})
	certified := serve(t, Options{Store: s, TLS: certificate})
	encrypted := serve(t, Options{Store: s, TLS: onlyTLS, Transport: Transport{Exposed: true}}).remote(true)
	allowed := serve(t, Options{Store: s, Transport: Transport{Exposed: true, AllowUnauthenticated: true}})
	must(plain.client(t).Put(ctx, "secret", "value"))

	for f, c := range map[running]*tls.Config{
		plain.remote(false): nil, certified.remote(false): nil, encrypted: onlyTLS,
		plain.between("192.0.2.7", "127.0.0.6", false): nil, // through a service mesh
		plain.between("127.0.0.1", "192.0.2.8", false): nil,
	} {
		refusesAll(ctx, t, f.Server, f.connect(t, c))
		says(t, f.fetch(t, c, "/v3/kv/range", secret), 403, remedyFlag)
		says(t, f.fetch(t, c, "/v3beta/kv/put", secret, "Grpc-Metadata-"+anonymousKey, ""), 403, remedyFlag)
		says(t, f.fetch(t, c, "/livez", ""), 200)
		says(t, f.fetch(t, c, "/metrics", ""), 200)
	}
	refusesAll(ctx, t, encrypted.Server, encrypted.connect(t, offering(onlyTLS, "h2", "http/1.1"))) // through net/http
	says(t, encrypted.fetch(t, onlyTLS, "/readyz", ""), 503, remedyFlag)
	says(t, encrypted.fetch(t, onlyTLS, "/health", ""), 503, remedyFlag)

	socket, _, err := websocket.DefaultDialer.DialContext(ctx, "ws://"+plain.remote(false).address+"/v3/watch", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	is(t, socket.WriteMessage(websocket.TextMessage, []byte(`{"create_request":`+secret+`}`)), nil)
	if _, message, err := socket.ReadMessage(); !strings.Contains(string(message), remedyFlag) {
		t.Errorf("a WebSocket gets %s, %v", message, err)
	}

	for f, c := range map[running]*tls.Config{
		plain.between("::1", "::1", false): nil, allowed.remote(false): nil, certified.remote(true): certificate,
	} {
		must(pb.NewKVClient(f.connect(t, c)).Put(ctx, &pb.PutRequest{Key: []byte("other")}))
		says(t, f.fetch(t, c, "/v3/kv/range", secret), 200, "dmFsdWU=")
		says(t, f.fetch(t, c, "/readyz", ""), 200)
	}
}

//make:test-slow
func TestDisablingAuthenticationEndsRemoteAccess(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s, Transport: Transport{Exposed: true}})
	remote := f.remote(false)
	conn := remote.connect(t, nil)
	enableAuth(ctx, f.client(t))
	root := f.as(t, "root")
	says(t, remote.fetch(t, nil, "/readyz", ""), 200)
	if !must(pb.NewAuthClient(conn).AuthStatus(ctx, &pb.AuthStatusRequest{})).Enabled {
		t.Error("authentication is reported as disabled")
	}
	put := &pb.PutRequest{Key: []byte("ada")}
	is(t, errorOf(pb.NewKVClient(conn).Put(ctx, put)), rpctypes.ErrGRPCUserEmpty)
	// Such a write must not even be submitted: it could be ordered after authentication is disabled.
	outside := peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{}, LocalAddr: &net.TCPAddr{}})
	is(t, errorOf(f.writer(outside)), auth.ErrUserEmpty)
	forged := metadata.NewIncomingContext(outside, metadata.Pairs(rpctypes.TokenFieldNameGRPC, "forged"))
	is(t, errorOf(f.writer(forged)), auth.ErrInvalidAuthToken)

	login := must(pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "ada", Password: "ada"}))
	ada := bearing(ctx, login.Token)
	must(pb.NewKVClient(conn).Put(ada, put))
	watch := must(pb.NewWatchClient(conn).Watch(ada))
	is(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: put.Key}}}), nil)
	must(watch.Recv())
	renewal := &pb.LeaseKeepAliveRequest{ID: int64(must(root.Grant(ctx, 600)).ID)}
	renewals := must(pb.NewLeaseClient(conn).LeaseKeepAlive(ada))
	is(t, renewals.Send(renewal), nil)
	must(renewals.Recv())
	must(v3lockpb.NewLockClient(conn).Lock(ada, &v3lockpb.LockRequest{Name: []byte("ada1"), Lease: renewal.ID}))

	must(root.AuthDisable(ctx))
	must(f.client(t).Put(ctx, "ada", "afterwards"))
	wantAnonymousRefusal(t, "an open watch", errorOf(watch.Recv()))
	is(t, renewals.Send(renewal), nil)
	wantAnonymousRefusal(t, "an open stream of renewals", errorOf(renewals.Recv()))
	refusesAll(ada, t, f.Server, conn)
	says(t, remote.fetch(t, nil, "/readyz", ""), 503, remedyFlag)
}
