package gateway

import (
	"net"
	"testing"
)

// TestEndedHandshakeDoesNotCompute: in a crowd, handshakes whose time has passed would keep the later ones late too.
func TestEndedHandshakeDoesNotCompute(t *testing.T) {
	here, there := net.Pipe()
	defer here.Close()
	go func() { _, _ = there.Write([]byte{1}) }()
	m := &meter{Conn: here, left: 1, compute: make(chan struct{}), gone: noWait}
	if _, err := m.Read(make([]byte, 1)); err == nil || m.computing {
		t.Errorf("the handshake continues: %v", err)
	}
}
