package front

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	epb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

const watchAda = `{"create_request":{"key":"YWRh"}}`

// watchByGateway returns a response whose first message has been read.
func (r running) watchByGateway(t *testing.T, body string, headers ...string) *http.Response {
	answer := r.fetch(t, nil, "/v3/watch", body, headers...)
	lines := bufio.NewReader(answer.Body)
	must(lines.ReadString('\n'))
	answer.Body = io.NopCloser(lines)
	return answer
}

// Patroni up to 4.0.6 ignores a cancellation, and lists again only when the response ends. A frontend raises the
// revision after a forced reconfiguration. The calls that wait on watches of their own must end, too.
func TestPatroniBlindAfterForcedChange(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	c, conn, name := f.client(t), f.connect(t, nil), []byte("lock")
	lease := func() int64 { return int64(must(c.Grant(ctx, 600)).ID) }
	must(epb.NewElectionClient(conn).Campaign(ctx, &epb.CampaignRequest{Name: name, Lease: lease()}))
	observer := must(epb.NewElectionClient(conn).Observe(ctx, &epb.LeaderRequest{Name: name}))
	must(observer.Recv())
	queue, locked := c.Watch(ctx, "lock/", clientv3.WithPrefix()), make(chan error, 1)
	go func() {
		locked <- errorOf(v3lockpb.NewLockClient(conn).Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: lease()}))
	}()
	<-queue
	watch := f.watchByGateway(t, watchAda+watchAda)
	is(t, s.BumpRevision(ctx), nil)
	says(t, watch, 200, `"canceled":true`, `"compact_revision"`)
	if err := errorOf(observer.Recv()); ctx.Err() != nil || err == nil {
		t.Errorf("the observer has not ended: %v", err)
	}
	must(c.Delete(ctx, "lock/", clientv3.WithPrefix())) // in case it has begun to wait after the raise
	if err := <-locked; ctx.Err() != nil {
		t.Errorf("the lock still waits: %v", err)
	}
}

func TestGatewayWatchEndsWithItsLastWatch(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	c := f.client(t)
	must(c.Put(ctx, "ada", ""))
	must(c.Compact(ctx, must(c.Put(ctx, "ada", "")).Header.Revision))
	const compacted = `{"create_request":{"key":"YWRh","start_revision":1}}`
	says(t, f.fetch(t, nil, "/v3/watch", compacted), 200, `"compact_revision"`)
	says(t, f.fetch(t, nil, "/v3/watch", watchAda+`{"cancel_request":{}}`), 200, `"canceled":true`)
	says(t, f.fetch(t, nil, "/v3/watch", `{"create_request":`), 400, "no valid create_request")

	enableAuth(ctx, c)
	root, token := f.as(t, "root"), must(c.Authenticate(ctx, "ada", "ada")).Token
	says(t, f.fetch(t, nil, "/v3/watch", watchAda, "Authorization", "expired"), 200, "invalid auth token")
	// The stream stays open for its other watch, until the user loses the permission.
	lines := bufio.NewReader(f.watchByGateway(t, watchAda+compacted, "Authorization", token).Body)
	for !strings.Contains(must(lines.ReadString('\n')), `"compact_revision"`) {
	}
	must(root.Put(ctx, "ada", "1"))
	event := must(lines.ReadString('\n'))
	must(root.UserRevokeRole(ctx, "ada", must(root.UserGet(ctx, "ada")).Roles[0]))
	if rest := string(must(io.ReadAll(lines))); !strings.Contains(event, "MQ==") || !strings.Contains(rest, "denied") {
		t.Error(event, rest)
	}
}

// etcd3gw parses each HTTP chunk as one message, and its version 2.0 calls /v3alpha.
func TestGatewaySendsOneMessagePerChunk(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	c, conn := f.client(t), must(net.Dial("tcp", f.address))
	defer conn.Close()
	must(fmt.Fprintf(conn, "POST /v3alpha/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s",
		len(watchAda), watchAda))
	in := bufio.NewReader(conn)
	if line := must(in.ReadString('\n')); !strings.Contains(line, "200") {
		t.Fatal(line)
	}
	for must(in.ReadString('\n')) != "\r\n" {
	}
	for _, next := range []int{1, 1300, 1400, 1500, 3000, 1 << 20, 1, 1} { // net/http buffers 2 KiB
		var size int
		must(fmt.Sscanf(must(in.ReadString('\n')), "%x", &size))
		chunk := make([]byte, size+len("\r\n"))
		if must(io.ReadFull(in, chunk)); !json.Valid(chunk) || chunk[size-1] != '\n' {
			t.Fatalf("a chunk of %d bytes: %.99q", size, chunk)
		}
		must(c.Put(ctx, "ada", strings.Repeat("v", next)))
	}
}

// Patroni logs in, or replaces its lease, only if it finds the exact text in these fields.
func TestGatewayErrorsHaveTheFieldsThatPatroniReads(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	expect := func(path, body string, status int, err error, headers ...string) {
		t.Helper()
		text := rpctypes.ErrorDesc(err)
		says(t, f.fetch(t, nil, path, body, headers...), status, `"error":"`+text+`"`, `"message":"`+text+`"`, `"code":`)
	}
	expect("/v3/kv/put", `{"key":"YWRh","lease":7}`, 404, rpctypes.ErrGRPCLeaseNotFound)
	expect("/v3/auth/authenticate", `{"name":"ada"}`, 400, rpctypes.ErrGRPCAuthNotEnabled)
	enableAuth(ctx, f.client(t))
	expect("/v3/kv/range", `{"key":"YWRh"}`, 400, rpctypes.ErrGRPCUserEmpty)
	expect("/v3/auth/authenticate", `{"name":"ada"}`, 400, rpctypes.ErrGRPCAuthFailed)
	expect("/v3/kv/range", `{"key":"YWRh"}`, 401, rpctypes.ErrGRPCInvalidAuthToken, "Authorization", "expired")
	says(t, f.fetch(t, nil, "/v3/lease/keepalive", `{"ID":7}`, "Authorization", "expired"), 401,
		`{"error":{"code":16,`, `"grpc_code":16`, `"http_code":401`, `"message":"etcdserver: invalid auth token"`)
}

// jetcd pings every 30 s, also without an open call.
func TestPingsWithoutACall(t *testing.T) {
	s, _ := longStore(t)
	f := serve(t, Options{Store: s, Transport: Transport{PingMinTime: time.Nanosecond}})
	if answered, _ := ping(must(net.Dial("tcp", f.address)), 10); answered != 10 {
		t.Errorf("%d of 10 pings answered", answered)
	}
}

// gRPC libraries receive messages of 4 MiB by default, and those of Java and Python 8 KiB of metadata.
func TestStreamsFitDefaultLimits(t *testing.T) {
	s, ctx := longStore(t)
	f := serve(t, Options{Store: s})
	c, conn := f.client(t), f.connect(t, nil, grpc.WithMaxHeaderListSize(8<<10))
	for i := range 5 {
		must(c.Put(ctx, fmt.Sprint("k", i), strings.Repeat("v", 1<<20)))
	}
	watch := must(pb.NewWatchClient(conn).Watch(ctx))
	is(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), StartRevision: 1}}}), nil)
	for events := 0; events < 5; {
		events += len(must(watch.Recv()).Events)
	}
	snapshot := must(pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{}))
	for must(snapshot.Recv()).RemainingBytes > 0 {
	}
	for _, target := range []pb.RangeRequest_SortTarget{pb.RangeRequest_KEY, pb.RangeRequest_MOD} {
		r, got := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: target}, &pb.RangeResponse{}
		for stream := must(pb.NewKVClient(conn).RangeStream(ctx, r)); got.Header == nil; {
			proto.Merge(got, must(stream.Recv()).RangeResponse)
		}
		if len(got.Kvs) != 5 || got.Count != 5 {
			t.Errorf("sorted by %v: %d keys of %d", target, len(got.Kvs), got.Count)
		}
	}
}
