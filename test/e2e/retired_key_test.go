package e2e

import (
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// refusesClient checks that one replica opens no client session for a key.
func (c *cluster) refusesClient(id int, key ed25519.PrivateKey) {
	c.t.Helper()
	cfg, loadErr := config.Load(c.DirOf(id))
	cert, err := clientwire.Certificate(key)
	if err := errors.Join(loadErr, err); err != nil {
		c.t.Fatal(err)
	}
	r, _ := cfg.Cluster.Replica(cfg.Node.ID)
	conn, err := tls.Dial("tcp", r.ClientAddress, clientwire.ClientTLS(cert, r.PublicKey))
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	hello := clientwire.Hello{Version: clientwire.Version, Cluster: cfg.Cluster.ID}
	_, err = conn.Write(clientwire.AppendHello(nil, hello))
	if err := errors.Join(err, conn.CloseWrite(), conn.SetDeadline(time.Now().Add(patience))); err != nil {
		c.t.Log(err) // the replica may have closed the connection first
	}
	answer, err := io.ReadAll(conn)
	if !strings.Contains(string(answer), "is not a client of this cluster") {
		c.t.Errorf("r%d does not refuse the key: %q, %v", id, answer, err)
	}
}
