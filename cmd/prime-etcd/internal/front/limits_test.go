package front

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/wait"
)

// messageBytes is the limit on gRPC messages with the cluster's default settings.
const messageBytes = store.RequestBytes + messageOverhead

//make:test-slow
func TestSizesAreLimited(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	c := f.client(t)
	must(c.Put(ctx, "k", strings.Repeat("v", store.RequestBytes-100)))
	is(t, errorOf(c.Put(ctx, "k", strings.Repeat("v", store.RequestBytes+1))), rpctypes.ErrRequestTooLarge)
	if _, err := c.Put(ctx, "k", strings.Repeat("v", messageBytes)); status.Code(err) != codes.ResourceExhausted {
		t.Error(err)
	}
	says(t, f.fetch(t, nil, "/v3/kv/put", strings.Repeat(" ", 2*messageBytes+1)), 413)
	says(t, f.fetch(t, nil, "/health", "", "Long", strings.Repeat("v", 2*headerBytes)), 431)
	if _, err := c.Get(bearing(ctx, strings.Repeat("v", headerBytes)), "k"); status.Code(err) != codes.Internal {
		t.Error(err)
	}
}

//make:test-slow
func TestConnectionsAreLimited(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, _ := start(t, func(l *limits) { l.connections, l.greeting = 1, time.Hour })
	first, second := must(net.Dial("tcp", f.address)), must(net.Dial("tcp", f.address))
	defer second.Close()
	is(t, errorOf(second.Read(make([]byte, 1))), io.EOF)
	first.Close()
	wait.Until(t, "all connections are closed", func() bool { return f.port.Open() == 0 })
	says(t, f.fetch(t, nil, "/metrics", ""), 200, "prime_etcd_connections_refused_total 1\n")

	impatient := serve(t, Options{Store: f.store}, func(l *limits) { l.greeting = 50 * time.Millisecond })
	headersOnly := func(path, host string) string {
		return "POST " + path + " HTTP/1.1\r\nHost: " + host + "\r\nContent-Length: 9\r\n\r\n"
	}
	for _, sent := range []string{"", "PRI * ", "GET /", headersOnly("/v3/kv/put", "localhost"),
		headersOnly("/v3/kv/put", "refused.example"), headersOnly("/missing", "localhost"),
		"OPTIONS * HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n"} {
		silent := must(net.Dial("tcp", impatient.address))
		defer silent.Close()
		must(io.WriteString(silent, sent))
		io.Copy(io.Discard, silent) // returns when the front closes it
	}
}

//make:test-slow
func TestCallsAreLimited(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t, func(l *limits) { l.calls, l.callsOfConnection = 2, 1 })
	a, b, c := f.client(t), f.client(t), f.client(t)
	a.Watch(ctx, "k")
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	is(t, errorOf(a.Get(short, "k")), context.DeadlineExceeded) // it waits for the connection's only place
	b.Watch(ctx, "k")
	is(t, errorOf(c.Get(ctx, "k")), rpctypes.ErrTooManyRequests)
	b.Close()
	wait.Until(t, "only one call is open", func() bool { return f.calls.Load() == 1 })
	must(c.Get(ctx, "k"))
}

//make:test-slow
func TestPasswordsAndSnapshotsTakeTurns(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t, func(l *limits) { l.hashing, l.waitingToHash, l.snapshots = 1, 1, 1 })
	enableAuth(ctx, f.client(t))
	root := f.as(t, "root")
	waited := make(chan error)
	f.passwords.do(ctx, func() error {
		go func() { waited <- errorOf(root.Authenticate(ctx, "ada", "ada")) }()
		wait.Until(t, "two password checks are pending", func() bool { return f.passwords.here.Load() == 2 })
		is(t, errorOf(root.Authenticate(ctx, "ada", "ada")), rpctypes.ErrTooManyRequests)
		is(t, errorOf(root.UserAdd(ctx, "eve", "eve")), rpctypes.ErrTooManyRequests)
		return nil
	})
	is(t, <-waited, nil)
	f.snapshots.do(ctx, func() error {
		stream := must(pb.NewMaintenanceClient(root.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{}))
		is(t, rpctypes.Error(errorOf(stream.Recv())), rpctypes.ErrTooManyRequests)
		return nil
	})
}

//make:test-slow
func TestRequestsTimeOut(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t, func(l *limits) { l.request = 1 })
	kv := pb.NewKVClient(f.client(t).ActiveConnection())
	is(t, rpctypes.Error(errorOf(kv.Put(ctx, &pb.PutRequest{Key: []byte("k")}))), rpctypes.ErrTimeout)
	is(t, rpctypes.Error(errorOf(kv.Range(ctx, &pb.RangeRequest{Key: []byte("k")}))), rpctypes.ErrTimeout)
	says(t, f.fetch(t, nil, "/readyz", ""), 503, "[-]linearizable_read failed")
}

func TestWithoutAQuorumThereIsNoLeader(t *testing.T) {
	t.Parallel()
	var silent atomic.Bool
	store := must(verified.Start(verifiedtest.Replicas(t, 1, func() net.Listener {
		return silencing{verifiedtest.Listen(t), &silent}
	})[0]))
	t.Cleanup(func() { store.Close() })
	ctx := patient(t)
	is(t, store.Barrier(ctx), nil)
	f := serve(t, Options{Store: store}, func(l *limits) { l.quorum, l.probe = 1, 10*time.Millisecond })
	c, strict := f.client(t), clientv3.WithRequireLeader(ctx)
	must(c.Put(strict, "k", ""))
	must(c.Get(ctx, "k"))
	silent.Store(true)
	defer silent.Store(false)
	renewals := must(pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(strict))
	r := <-c.Watch(strict, "none", clientv3.WithRev(1))
	is(t, r.Err(), rpctypes.ErrNoLeader)
	is(t, rpctypes.Error(errorOf(renewals.Recv())), rpctypes.ErrNoLeader)
	is(t, errorOf(c.Put(strict, "k", "")), rpctypes.ErrNoLeader)
	must(c.Get(ctx, "k", clientv3.WithSerializable()))
	if s := must(c.Status(ctx, f.url)); s.Leader != 0 || len(s.Errors) != 1 {
		t.Error(s)
	}
	says(t, f.fetch(t, nil, "/health", ""), 503, "NO LEADER")
	says(t, f.fetch(t, nil, "/health?serializable=true", ""), 200)

	for connected := range 5 {
		var st standing
		st.init(func() follow.Status {
			s := f.store.Status()
			for i := range s.Replicas {
				s.Replicas[i].Connected = i < connected
			}
			return s
		})
		if st.hasLeader() != (connected >= 3) {
			t.Errorf("with %d of 4 replicas: %v", connected, st.hasLeader())
		}
	}
}

// Connections that are closed need not be given the time of those that are silent.
func TestFrontWithoutReplicasSaysSoAtOnce(t *testing.T) {
	t.Parallel()
	cfg := verifiedtest.Replicas(t, 1, func() net.Listener { return hangingUp{verifiedtest.Listen(t)} })[0]
	s := must(verified.Start(cfg))
	t.Cleanup(func() { s.Close() })
	f := serve(t, Options{Store: s}, func(l *limits) { l.quorum, l.reconnect, l.probe, l.request = time.Hour, 1, 1, 1 })
	ctx := patient(t)
	stream, release := f.standing.whileLeader(ctx)
	defer release()
	<-stream.Done()
	is(t, context.Cause(stream), rpctypes.ErrGRPCNoLeader)
	is(t, errorOf(leaseService{s: f.Server}.renew(ctx, 1)), rpctypes.ErrGRPCNoLeader)
}

// silencing is a listener whose connections stay open, but discard their output while silent is set.
type silencing struct {
	net.Listener
	silent *atomic.Bool
}

func (l silencing) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return silenced{c, l.silent}, nil
}

type silenced struct {
	net.Conn
	silent *atomic.Bool
}

func (c silenced) Write(b []byte) (int, error) {
	if c.silent.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

type hangingUp struct{ net.Listener }

func (l hangingUp) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		c.Close()
	}
	return c, err
}
