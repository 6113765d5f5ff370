package succession

import (
	"bytes"
	"crypto/tls"
	"sync"

	"github.com/primebft/prime/internal/rpc/clientwire"
)

// transcript holds the requests and answers that stand-ins have exchanged with each key.
type transcript struct {
	mu    sync.Mutex
	byKey map[[32]byte][]byte
}

// keysWith returns the keys with which a text was exchanged.
func (t *transcript) keysWith(text string) map[[32]byte]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	keys := map[[32]byte]bool{}
	for key, exchanged := range t.byKey {
		if bytes.Contains(exchanged, []byte(text)) {
			keys[key] = true
		}
	}
	return keys
}

// recordedConn copies its traffic to a transcript, unless that is nil.
type recordedConn struct {
	*tls.Conn
	to *transcript
}

func (c recordedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.record(b[:n])
	return n, err
}

func (c recordedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.record(b[:n])
	return n, err
}

func (c recordedConn) record(b []byte) {
	if c.to == nil {
		return
	}
	key, _ := clientwire.PeerKey(c.ConnectionState()) // the handshake has checked it
	c.to.mu.Lock()
	defer c.to.mu.Unlock()
	c.to.byKey[key] = append(c.to.byKey[key], b...)
}
