package reads

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
)

// liar is r1 as followers see it when an intruder has its key: it answers at once, with marks of its choice, and with
// records and checkpoints that it has made up.
type liar struct {
	operator.Member // readers ask nothing else
	mark            atomic.Uint64
}

// newLiar returns one, and where it listens.
func newLiar(t *testing.T, c *procs.Cluster) (*liar, string) {
	cfg := clientwire.ServerTLS(must(clientwire.Certificate(must(config.Load(c.Replica(1).Folder)).Key)))
	cfg.NextProtos = []string{clientwire.OperatorALPN}
	l, listener := &liar{}, must(tls.Listen("tcp", "127.0.0.1:0", cfg))
	t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go operator.Serve(conn, l)
		}
	}()
	return l, listener.Addr().String()
}

// Admit implements operator.Readers.
func (l *liar) Admit(conn net.Conn, _ [32]byte) (operator.Admission, func(*bufio.Reader)) {
	return operator.Admission{Epoch: 1}, func(in *bufio.Reader) {
		for body, err := receive(in); err == nil; body, err = receive(in) {
			if q, err := follower.ParseQuestion(body); err == nil {
				a := follower.Answer{Topic: q.Topic, Number: q.Number, Mark: l.mark.Load(),
					Digests:    make([]follower.Digest, follower.MostDigests),
					Records:    []app.Record{{Ordinal: q.Ordinal, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}}},
					Checkpoint: follower.Checkpoint{Ordinal: 1 << 40, Snapshot: true}}
				_ = send(conn, a.Append(nil)) // the next receive fails, too
			}
		}
	}
}

func send(conn net.Conn, body []byte) error {
	_, err := conn.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(body))), body...))
	return err
}

func receive(in *bufio.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(in, binary.LittleEndian, &size); err != nil {
		return nil, err
	}
	body := make([]byte, size)
	_, err := io.ReadFull(in, body)
	return body, err
}
