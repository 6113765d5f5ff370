package front

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/oneport"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/internal/lab/wait"
)

// longStore starts a cluster for a test that the quick tier skips.
func longStore(t *testing.T) (*verified.Store, context.Context) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	return verifiedtest.Start(t, 1)[0], patient(t)
}

// connect returns a plain gRPC connection, which neither retries calls nor waits for the frontend.
func (r running) connect(t *testing.T, c *tls.Config, options ...grpc.DialOption) *grpc.ClientConn {
	security := insecure.NewCredentials()
	if c != nil {
		security = credentials.NewTLS(c)
	}
	conn := must(grpc.NewClient("passthrough:///"+r.address, append(options, grpc.WithTransportCredentials(security))...))
	t.Cleanup(func() { conn.Close() })
	return conn
}

// alsoOn serves the same frontend on another port.
func (r running) alsoOn(p oneport.Port) running {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	go r.ServePort(l, p)
	return running{r.Server, l.Addr().String(), "http://" + l.Addr().String()}
}

func offering(c *tls.Config, protocols ...string) *tls.Config {
	c = c.Clone()
	c.NextProtos = protocols
	return c
}

// A proxy sends gRPC calls and other requests on one connection, whether or not it also offers HTTP/1.1.
func TestOneConnectionCarriesGRPCAndHTTP(t *testing.T) {
	s, ctx := longStore(t)
	certify := authority()
	f := serve(t, Options{Store: s, TLS: certify("front"), ClientCertAuth: true})
	enableAuth(ctx, f.dial(t, clientv3.Config{TLS: certify("root")}))
	for _, http1 := range []bool{true, false} {
		transport := &http.Transport{TLSClientConfig: certify("ada"), Protocols: new(http.Protocols)}
		transport.Protocols.SetHTTP2(true)
		transport.Protocols.SetHTTP1(http1)
		conn := must(transport.NewClientConn(ctx, "https", f.address))
		defer conn.Close()
		for key, want := range map[string]string{"ada": "0", "bob": "7"} { // the certificate names the user
			call := must(http.NewRequestWithContext(ctx, "POST", f.url+"/etcdserverpb.KV/Range",
				strings.NewReader("\x00\x00\x00\x00\x05\n\x03"+key)))
			call.Header.Set("Content-Type", "application/grpc")
			answer := must(conn.RoundTrip(call))
			says(t, answer, 200)
			if got := answer.Header.Get("Grpc-Status") + answer.Trailer.Get("Grpc-Status"); got != want {
				t.Errorf("range of %s over %s: status %q, want %s", key, answer.Proto, got, want)
			}
		}
		says(t, must(conn.RoundTrip(must(http.NewRequestWithContext(ctx, "GET", f.url+"/health", nil)))), 200, "true")
	}
}

// Streams and large messages pass through net/http, too.
func TestStreamsBehindAProxy(t *testing.T) {
	s, ctx := longStore(t)
	c := authority()("front")
	conn := serve(t, Options{Store: s, TLS: c}).connect(t, offering(c, "h2", "http/1.1"))
	w := must(pb.NewWatchClient(conn).Watch(ctx))
	for range 2 * messagesAhead {
		is(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("other")}}}), nil)
		must(w.Recv())
	}
	for size, want := range map[int]codes.Code{2 * streamWindow: codes.OK, messageBytes: codes.ResourceExhausted,
		largestMessage: codes.ResourceExhausted} {
		_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, size)})
		if status.Code(err) != want {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

// ping sends pings on an HTTP/2 connection without calls. It returns the number of answers before any GOAWAY, and
// the server's settings.
func ping(c net.Conn, pings int) (answered int, settings []byte) {
	defer c.Close()
	must(io.WriteString(c, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"))
	const frame = "\x00\x00\x08\x06\x00\x00\x00\x00\x00pingping"
	io.WriteString(c, frame)
	for head := make([]byte, 9); answered < pings; {
		if _, err := io.ReadFull(c, head); err != nil || head[3] == 7 {
			break
		}
		body := must(io.ReadAll(io.LimitReader(c, int64(head[2]))))
		if head[3] == 4 {
			settings = append(settings, body...)
		} else if head[3] == 6 {
			answered++
			io.WriteString(c, frame)
		}
	}
	return answered, settings
}

func TestPingsAndStreamLimit(t *testing.T) {
	s, _ := longStore(t)
	c := authority()("front")
	f := serve(t, Options{Store: s, TLS: c, Transport: Transport{MaxStreams: 77}})
	onlyGRPC := f.alsoOn(oneport.Port{TLS: true, GRPC: true})
	both := f.alsoOn(oneport.Port{Plain: true, TLS: true, GRPC: true, HTTP: true})
	for name, test := range map[string]struct {
		conn    net.Conn
		allowed bool
	}{
		"TLS":                   {must(tls.Dial("tcp", f.address, offering(c, "h2"))), true},
		"TLS, from a proxy":     {must(tls.Dial("tcp", f.address, offering(c, "h2", "http/1.1"))), true},
		"TLS without HTTP":      {must(tls.Dial("tcp", onlyGRPC.address, offering(c, "h2", "http/1.1"))), false},
		"TLS at a port of both": {must(tls.Dial("tcp", both.address, offering(c, "h2"))), true},
		"no TLS":                {must(net.Dial("tcp", both.address)), false},
	} {
		answered, settings := ping(test.conn, 10)
		if (answered == 10) != test.allowed || !bytes.Contains(settings, []byte{0, 3, 0, 0, 0, 77}) {
			t.Errorf("%s: %d pings answered, settings %x", name, answered, settings)
		}
	}
}

func TestSeparatePortsForGRPCAndHTTP(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	onlyGRPC, onlyHTTP := f.alsoOn(oneport.Port{Plain: true, GRPC: true}), f.alsoOn(oneport.Port{Plain: true, HTTP: true})
	get := &pb.RangeRequest{Key: []byte("k")}
	must(pb.NewKVClient(onlyGRPC.connect(t, nil)).Range(ctx, get, grpc.UseCompressor("gzip")))
	says(t, onlyHTTP.fetch(t, nil, "/v3/kv/range", `{"key":"aw=="}`), 200)
	if _, err := pb.NewKVClient(onlyHTTP.connect(t, nil)).Range(ctx, get); err == nil {
		t.Error("the HTTP port serves gRPC")
	}
	if _, err := http.Get(onlyGRPC.url + "/version"); err == nil {
		t.Error("the gRPC port serves HTTP")
	}
}

func TestHTTPAccessControl(t *testing.T) {
	s, ctx := longStore(t)
	const key, site = `{"key":"aw=="}`, "https://ui.example"
	usual := serve(t, Options{Store: s, Transport: Transport{OwnNames: []string{"front.example"}}})
	strict := serve(t, Options{Store: s, Transport: Transport{CORS: []string{site}, Hosts: []string{"127.0.0.1"}}})
	open := serve(t, Options{Store: s, Transport: Transport{CORS: []string{"*"}, Profiling: true}})
	metrics := httptest.NewServer(usual.Probes())
	defer metrics.Close()
	probes := running{url: metrics.URL}
	for _, test := range []struct {
		f                          running
		method, path, host, origin string
		code                       int
		allowed                    string
	}{
		{usual, "GET", "/version", "", site, 200, ""},
		{probes, "GET", "/metrics", "page.example", "", 421, ""},
		{probes, "GET", "/metrics", "front.example", "", 200, ""},
		{usual, "POST", "/v3/kv/range", "", site, 403, ""},
		{usual, "GET", "/v3/watch", "", site, 403, ""},
		{usual, "GET", "/debug/vars", "", "", 200, ""},
		{usual, "GET", "/debug/vars", "", site, 403, ""},
		{usual, "GET", "/debug/pprof/", "", "", 404, ""},
		{usual, "OPTIONS", "/etcdserverpb.KV/Put", "", site, 200, ""},
		{usual, "POST", "/v3/kv/range", "page.example:2379", "http://page.example:2379", 421, ""},
		{usual, "POST", "/v3beta/kv/range", "127.0.0.1.page.example", "", 421, ""},
		{usual, "GET", "/v3/watch", "localhost.page.example", "", 421, ""},
		{usual, "GET", "/debug/vars", "page.example", "", 421, ""},
		{usual, "POST", "/health/../v3/kv/range", "page.example", "", 421, ""},
		{usual, "POST", "/v3/%2e%2e/health", "page.example", "", 421, ""},
		{usual, "POST", "/v3/kv/range", "LOCALHOST:2379", "", 200, ""},
		{usual, "POST", "/v3/kv/range", "192.0.2.7", "", 200, ""},
		{usual, "POST", "/v3/kv/range", "[::1]", "", 200, ""},
		{usual, "POST", "/v3/kv/range", "[::1]:2379", "", 200, ""},
		{usual, "POST", "/v3/kv/range", "front.example:2379", "", 200, ""},
		{usual, "GET", "/metrics", "any.example", "", 421, ""},
		{usual, "GET", "/readyz/linearizable_read", "localhost", "", 200, ""},
		{open, "POST", "/v3/kv/range", "page.example", "", 421, ""},
		{open, "GET", "/debug/pprof/", "", "", 200, "*"},
		{open, "POST", "/v3/kv/range", "", site, 200, "*"},
		{strict, "OPTIONS", "/v3/kv/range", "", site, 200, site},
		{strict, "POST", "/v3/kv/range", "", site, 200, site},
		{strict, "POST", "/v3beta/kv/range", "", "https://other.example", 403, ""},
		{strict, "GET", "/version", "", "https://other.example", 200, ""},
		{strict, "GET", "/version", "rebound.example", "", 421, ""},
		{serve(t, Options{Store: s, Transport: Transport{NoGateway: true}}), "POST", "/v3/kv/range", "", "", 404, ""},
	} {
		request := must(http.NewRequestWithContext(ctx, test.method, test.f.url+test.path, strings.NewReader(key)))
		request.Host, request.Close = test.host, true
		request.Header.Set("Origin", test.origin)
		answer := must(new(http.Transport).RoundTrip(request))
		says(t, answer, test.code)
		if got := answer.Header.Get("Access-Control-Allow-Origin"); got != test.allowed {
			t.Errorf("%s %s from %q allows %q, want %q", test.method, test.path, test.origin, got, test.allowed)
		}
	}
}

func TestGatewayStreamsInBothDirections(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	const create = `{"create_request":{"key":"YWRh"}}`
	body, requests := io.Pipe()
	defer requests.Close()
	go io.WriteString(requests, create)
	answer := must(new(http.Transport).RoundTrip(must(http.NewRequestWithContext(ctx, "POST", f.url+"/v3/watch", body))))
	defer answer.Body.Close()
	lines := bufio.NewReader(answer.Body)
	must(lines.ReadString('\n'))
	must(io.WriteString(requests, create))
	if line := must(lines.ReadString('\n')); !strings.Contains(line, `"watch_id":"1"`) {
		t.Error(line)
	}

	root := f.client(t)
	enableAuth(ctx, root)
	dialer := websocket.Dialer{Subprotocols: []string{"Bearer", must(root.Authenticate(ctx, "ada", "ada")).Token}}
	socket, _, err := dialer.DialContext(ctx, "ws://"+f.address+"/v3/watch", nil)
	is(t, err, nil)
	defer socket.Close()
	expect := func(part string) {
		t.Helper()
		if _, message, err := socket.ReadMessage(); !strings.Contains(string(message), part) {
			t.Fatalf("%s, %v; want %s", message, err, part)
		}
	}
	is(t, socket.WriteMessage(websocket.TextMessage, []byte(create)), nil)
	expect(`"created":true`)
	must(f.as(t, "ada").Put(ctx, "ada", "1"))
	expect(`"MQ=="`)
}

func TestMessageLimitFollowsTheCluster(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	c, large := f.client(t), strings.Repeat("v", messageBytes)
	watch := must(pb.NewWatchClient(c.ActiveConnection()).Watch(ctx))
	is(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(large)}}}), nil)
	for _, err := range []error{errorOf(c.Put(ctx, "k", large)), errorOf(watch.Recv())} {
		if status.Code(err) != codes.ResourceExhausted {
			t.Error(err)
		}
	}
	is(t, s.SetLimits(ctx, "root", store.Limits{RequestBytes: 3 << 20}), nil)
	must(c.Put(ctx, "k", large)) // on the same connection
	says(t, f.fetch(t, nil, "/v3/kv/range", `{"key":"YQ=="`+strings.Repeat(" ", 2*messageBytes)+"}"), 200)
}

func TestBodyIsReadAtTheHandlersPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const message = "\x00\x00\x00\x00\x03abc"
		body := newPacedBody(io.NopCloser(strings.NewReader(strings.Repeat(message, 100))))
		var read bytes.Buffer
		go func() {
			for p := make([]byte, 64); ; {
				n, err := body.Read(p)
				if read.Write(p[:n]); err != nil {
					return
				}
			}
		}()
		defer body.Close()
		for taken := range 3 {
			synctest.Wait()
			if got := read.String(); got != strings.Repeat(message, messagesAhead+taken) {
				t.Errorf("after %d messages were taken, %q was read", taken, got)
			}
			body.allowMessage()
		}
	})
	huge := newPacedBody(io.NopCloser(strings.NewReader("\x00\xff\x00\x00\x00" + strings.Repeat("v", 99))))
	if read, err := io.ReadAll(huge); len(read) != 5 || err == nil {
		t.Errorf("%d bytes of a message that is too large were read: %v", len(read), err)
	}
}

func TestFrontendAnswersWhileCatchingUp(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s, CatchingUp: true})
	says(t, f.fetch(t, nil, "/livez", ""), 200)
	says(t, f.fetch(t, nil, "/readyz", ""), 503, "catching up")
	says(t, f.fetch(t, nil, "/health", ""), 503, `"health":"false"`)
	says(t, f.fetch(t, nil, "/metrics", ""), 200, "prime_etcd_serving 0\n")
	says(t, f.fetch(t, nil, "/v3/kv/range", `{"key":"aw==","serializable":true}`), 503, "catching up")
	check := func() (*grpc_health_v1.HealthCheckResponse, error) {
		return grpc_health_v1.NewHealthClient(f.connect(t, nil)).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	}
	if _, err := check(); status.Code(err) != codes.Unavailable {
		t.Errorf("a gRPC client has connected: %v", err)
	}
	f.Ready()
	if answer := must(check()); answer.Status != grpc_health_v1.HealthCheckResponse_SERVING {
		t.Error(answer)
	}
	says(t, f.fetch(t, nil, "/readyz", ""), 200)
}

func TestShutdownAnswersCallsInFlight(t *testing.T) {
	s, ctx := longStore(t)
	c := authority()("front")
	f := serve(t, Options{Store: s, TLS: c})
	plain := f.alsoOn(oneport.Port{Plain: true, GRPC: true, HTTP: true})
	conns := []*grpc.ClientConn{plain.connect(t, nil), f.connect(t, c), f.connect(t, offering(c, "h2", "http/1.1"))}
	var watches []pb.Watch_WatchClient
	for _, conn := range conns {
		w := must(pb.NewWatchClient(conn).Watch(ctx))
		is(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("other")}}}), nil)
		must(w.Recv())
		watches = append(watches, w)
	}
	held := make(chan struct{}) // the store executes no write to the key until this is closed
	release := sync.OnceFunc(func() { close(held) })
	defer release()
	must(s.View().KV.NewWatchStream().Watch(ctx, 0, []byte("k"), nil, 0, func(*mvccpb.Event) bool { <-held; return true }))
	var calls sync.WaitGroup
	for _, conn := range conns {
		calls.Go(func() { is(t, errorOf(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})), nil) })
	}
	calls.Go(func() { says(t, plain.fetch(t, nil, "/v3/kv/put", `{"key":"aw=="}`), 200) })
	wait.Until(t, "seven calls are open", func() bool { return f.calls.Load() == 7 })
	calls.Go(func() { is(t, f.Shutdown(), nil) })
	<-f.draining.Done()
	if conn, err := net.Dial("tcp", f.address); err == nil {
		conn.Close()
		t.Error("the port is still open")
	}
	release()
	if s.Serving(ctx) {
		t.Error("a draining frontend still expires leases")
	}
	for _, w := range watches {
		is(t, rpctypes.Error(errorOf(w.Recv())), rpctypes.Error(rpctypes.ErrGRPCStopped))
	}
	calls.Wait()
}

func TestShutdownHasADeadline(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s}, func(l *limits) { l.request, l.greeting = 50*time.Millisecond, time.Hour })
	call := must(f.connect(t, nil).NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, "/etcdserverpb.KV/Put"))
	wait.Until(t, "a call is arriving", func() bool { return f.arriving.Load() == 1 }) // its message never comes
	is(t, f.Shutdown(), nil)
	if err := call.RecvMsg(&pb.PutResponse{}); err == nil || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		t.Error(err, ctx.Err())
	}
}

func TestMetricsOfEtcdsDashboard(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	conn := f.connect(t, nil)
	must(pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 100})) // 4 bytes
	must(pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 2, TTL: 100}))
	must(pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 1})) // 2 bytes
	says(t, f.fetch(t, nil, "/livez", ""), 200)
	page := says(t, f.fetch(t, nil, "/metrics", ""), 200, "etcd_network_client_grpc_received_bytes_total 10\n",
		"etcd_debugging_lease_granted_total 2\n", "etcd_debugging_lease_revoked_total 1\n", "prime_etcd_leases 1\n",
		"etcd_server_proposals_pending 0\n", "etcd_server_proposals_failed_total 0\n", "prime_etcd_serving 1\n",
		"etcd_mvcc_db_total_size_in_bytes", "etcd_server_leader_changes_seen_total", `le="0.1"`, `le="0.064"`,
		`etcd_server_healthcheck{name="serializable_read",type="livez"} 1`,
		`grpc_server_msg_sent_total{grpc_method="LeaseGrant",grpc_service="etcdserverpb.Lease",grpc_type="unary"} 2`)
	if strings.Contains(page, "etcd_network_client_grpc_sent_bytes_total 0\n") {
		t.Error("responses are not counted")
	}
	must(pb.NewMaintenanceClient(conn).Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 10,
		Alarm: pb.AlarmType_NOSPACE}))
	says(t, f.fetch(t, nil, "/metrics", ""), 200, `etcd_debugging_server_alarms{alarm_type="NOSPACE",server_id="a"} 1`)
}
