package e2e

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// A loaded replica defers results until its next frame, so they arrive in one TLS record with the answer to a Ping.
func TestReplicaDefersResults(t *testing.T) {
	c := newCluster(t)
	c.Start(c.IDs...)
	cfg := c.clientConfig()
	writer := testcluster.Dial(t, cfg)
	cert, _ := clientwire.Certificate(cfg.Key) // it fails only for other kinds of keys
	pinned := clientwire.ClientTLS(cert, cfg.Replicas[0].PublicKey)
	pinned.NextProtos = []string{clientwire.EpochALPN}
	conn, err := tls.Dial("tcp", cfg.Replicas[0].Address, pinned)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(patience))
	in := bufio.NewReader(conn)
	hello := clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: cfg.Cluster})
	pingAfter(t, conn, in, clientwire.AppendDefer(hello, clientwire.Defer{From: 1, Limit: 400 * time.Millisecond}))
	wait.Within(t, patience, func() error {
		first, err := writer.Submit(t.Context(), []byte("first"))
		if err != nil {
			return err
		}
		pingAfter(t, conn, in, clientwire.AppendWatch(nil, first.Seq))
		loadErr := writer.SubmitOrdered(t.Context(), make([][]byte, 32), nil)
		pingAfter(t, conn, in, nil)
		_, err = writer.Submit(t.Context(), []byte("last"))
		if !pingAfter(t, conn, in, nil) {
			return errors.Join(errors.New("the replica has deferred no result"), loadErr, err)
		}
		return nil
	})
}

// pingAfter sends frames and a Ping, and reads up to the Pong. It reports whether the first frame that it has read was
// a Result that shared its TLS record with another frame.
func pingAfter(t *testing.T, conn *tls.Conn, in *bufio.Reader, frames []byte) (shared bool) {
	_, err := conn.Write(clientwire.AppendPing(frames, clientwire.KindPing, 1))
	for i, kind := 0, clientwire.Kind(0); kind != clientwire.KindPong; i++ {
		head, peekErr := in.Peek(clientwire.HeaderSize)
		if err = cmp.Or(err, peekErr); err != nil {
			t.Fatal(err)
		}
		var size int
		kind, size, _ = clientwire.ParseHeader(head, clientwire.MaxResultFrame)
		_, err = in.Discard(len(head) + size)
		shared = shared || i == 0 && kind == clientwire.KindResult && in.Buffered() > 0
	}
	return shared
}
