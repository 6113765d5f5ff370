package replica

import (
	"log/slog"
	"net"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/health"
)

// TestAdmitted: clients get what a replica does not need itself, as much as is configured at most, and always one.
func TestAdmitted(t *testing.T) {
	t.Parallel()
	cfg := config.Config{Cluster: config.Cluster{Replicas: make([]config.Replica, 4)}, Node: config.Local()}
	cfg.Node.Network.ClientConns, cfg.Node.Network.ClientHandshake = 1000, 200
	for limit, want := range map[int][2]int{1 << 30: {1000, 200}, 1024: {648, 108}, 200: {30, 5}, 64: {1, 1}} {
		conns, handshakes := admitted(limit, &cfg)
		if conns != want[0] || handshakes != want[1] {
			t.Errorf("of %d files: %d connections and %d handshakes, want %v", limit, conns, handshakes, want)
		}
		if clients, all := room(limit, cfg.Cluster); limit > 100 && (conns+2*handshakes > clients || all >= limit) {
			t.Errorf("of %d files: %d for clients, %d for all who connect", limit, clients, all)
		}
	}
}

// TestLastDescriptors: who connects when nearly all descriptors are in use is refused, and that is a trouble; the next
// one is accepted when there are some again.
func TestLastDescriptors(t *testing.T) {
	t.Parallel()
	lacks := health.New(slog.New(slog.DiscardHandler))
	admits := &admission{lacks: lacks}
	shared, err := openShared("127.0.0.1:0", admits)
	if err != nil {
		t.Fatal(err)
	}
	l, err := shared.lease()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = shared.release() }()
	admits.below.Store(1)
	accepted := make(chan net.Conn)
	go func() {
		c, _ := l.Accept()
		accepted <- c
	}()
	refused, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = refused.Close() }()
	if _, err := refused.Read(make([]byte, 1)); err == nil {
		t.Error("it was not refused")
	}
	if all := lacks.All(); len(all) != 1 || all[0].Name != health.Descriptors {
		t.Errorf("nobody says so: %v", all)
	}
	admits.below.Store(1 << 30)
	next, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = next.Close() }()
	c := <-accepted
	if c == nil {
		t.Fatal("Accept has failed")
	}
	_ = c.Close()
}
