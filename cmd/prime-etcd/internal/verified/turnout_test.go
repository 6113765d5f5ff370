package verified_test

import (
	"net"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

// A replica that lacks a reconfiguration has answered. One to which the connection fails has not.
func TestAskChangeCountsAnswers(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	cfg := verifiedtest.Replicas(t, 1, func() net.Listener { return verifiedtest.Listen(t) })[0]
	refusing := verifiedtest.Listen(t)
	defer refusing.Close()
	go func() {
		for conn, err := refusing.Accept(); err == nil; conn, err = refusing.Accept() {
			conn.Close()
		}
	}()
	for failing, want := range []any{verified.AllReplicas, verified.AQuorum, verified.TooFew, verified.TooFew} {
		if d, got := verified.AskChange(t.Context(), &cfg.Cluster, cfg.Key, 2); d != nil || got != want {
			t.Errorf("with %d failing connections: %v and turnout %d, want %d", failing, d, got, want)
		}
		cfg.Cluster.Replicas[failing].ClientAddress = refusing.Addr().String()
	}
}
