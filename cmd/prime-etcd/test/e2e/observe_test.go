package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
)

// spans is an OpenTelemetry collector that keeps what it receives as text.
type spans struct {
	collector.UnimplementedTraceServiceServer
	mu   sync.Mutex
	text string
}

func (s *spans) Export(
	_ context.Context, r *collector.ExportTraceServiceRequest,
) (*collector.ExportTraceServiceResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text += r.String()
	return &collector.ExportTraceServiceResponse{}, nil
}

func containsAll(text string, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return fmt.Errorf("no %q in:\n%s", part, text)
		}
	}
	return nil
}

// TestSlowRequestsAndTraces: with limits of one nanosecond, each call is slow. Warnings go to a file, and spans to a
// collector. Neither has values or passwords.
func TestSlowRequestsAndTraces(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	received, server, listener := &spans{}, grpc.NewServer(), must(net.Listen("tcp", "127.0.0.1:0"))
	collector.RegisterTraceServiceServer(server, received)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	file := filepath.Join(t.TempDir(), "etcd.log")
	c, ctx := testcluster.Start(t, testcluster.Options{ServeFlags: []string{"--log-outputs", file,
		"--enable-log-rotation", "--warning-unary-request-duration=1ns", "--warning-apply-duration=1ns", "--bcrypt-cost=4",
		"--enable-distributed-tracing", "--distributed-tracing-address", listener.Addr().String(),
		"--distributed-tracing-sampling-rate=1000000", "--distributed-tracing-instance-id=ada"}}), testcluster.Within(t)
	client := testcluster.Client(t, c.Fronts[0].URL)
	must(client.Put(ctx, "some-key", "secret"))
	must(client.UserAdd(ctx, "user", "secret"))
	check(t, wait.Poll(ctx, func() error {
		received.mu.Lock()
		defer received.mu.Unlock()
		log := string(must(os.ReadFile(file)))
		if strings.Contains(log+received.text, "secret") {
			t.Fatalf("a value or password is recorded:\n%s\n%s", log, received.text)
		}
		return errors.Join(containsAll(log, "request stats", "some-key", "Auth/UserAdd", "apply request took too long"),
			containsAll(received.text, "etcdserverpb.KV/Put", "Auth/UserAdd", "service.instance.id", `"ada"`))
	}))
}
