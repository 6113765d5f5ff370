package mesh

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// questions answers those who ask with what they say.
func questions(t *testing.T, id int) func(*Options) {
	t.Helper()
	cert, err := clientwire.Certificate(testKey(id))
	if err != nil {
		t.Fatal(err)
	}
	var answering sync.WaitGroup
	var mu sync.Mutex
	var conns []net.Conn
	t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		for _, c := range conns {
			_ = c.Close()
		}
		answering.Wait()
	})
	return func(o *Options) {
		o.Questions = &Questions{TLS: clientwire.OperatorTLS(cert), Take: func(c *tls.Conn) {
			mu.Lock()
			defer mu.Unlock()
			conns = append(conns, c.NetConn())
			answering.Go(func() { _, _ = io.Copy(c, c) })
		}}
	}
}

// asks is how somebody with a key that no replica knows asks one.
func (c *cluster) asks(id int) (*tls.Conn, error) {
	cert, err := clientwire.Certificate(testKey(99))
	if err != nil {
		return nil, err
	}
	cfg := clientwire.ClientTLS(cert, c.peers[id-1].PublicKey)
	cfg.NextProtos = []string{clientwire.OperatorALPN}
	raw, err := net.Dial("tcp", c.peers[id-1].Address)
	if err != nil {
		return nil, err
	}
	_ = raw.SetDeadline(time.Now().Add(30 * time.Second))
	conn := tls.Client(raw, cfg)
	if err := conn.Handshake(); err != nil {
		_ = raw.Close()
		return nil, err
	}
	return conn, nil
}

// answered reports whether a question gets its answer, which is longer than a handshake may be.
func answered(conn *tls.Conn) error {
	question := make([]byte, 2*greetingSize)
	if _, err := conn.Write(question); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, question)
	return err
}

// TestQuestions: whoever has another key than links demand can ask, also while the mesh is replaced by that of the next
// epoch, if somebody answers.
func TestQuestions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	r1, r2 := c.run(t, 1, nil), c.run(t, 2, questions(t, 2))
	conn, err := c.asks(2)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.NetConn().Close()
	if err := answered(conn); err != nil {
		t.Error(err)
	}
	if _, err := c.asks(1); !alerted(err, alertNoApplicationProtocol) {
		t.Errorf("a port that is for links alone: %v", err)
	}
	exchange(t, r1, r2)
	if err := r2.Close(); err != nil {
		t.Fatal(err)
	}
	if err := answered(conn); err != nil {
		t.Errorf("after the end of the mesh: %v", err)
	}
}

// clientHello is the first message of somebody who asks.
func clientHello(t *testing.T) []byte {
	t.Helper()
	here, there := net.Pipe()
	defer here.Close()
	go func() {
		cfg := clientwire.ClientTLS(tls.Certificate{}, nil)
		cfg.NextProtos = []string{clientwire.OperatorALPN}
		_ = tls.Client(there, cfg).Handshake()
	}()
	head := make([]byte, 5)
	if _, err := io.ReadFull(here, head); err != nil {
		t.Fatal(err)
	}
	body := make([]byte, binary.BigEndian.Uint16(head[3:]))
	if _, err := io.ReadFull(here, body); err != nil {
		t.Fatal(err)
	}
	return append(head, body...)
}

// TestSiegeOfQuestions: hundreds who ask at the peers' address, and do not end their handshakes, take only places of
// each other. Peers connect, and of those who ask the last ones are heard.
func TestSiegeOfQuestions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	r3 := c.run(t, 3, questions(t, 3))
	asking := func() int {
		r3.gate.mu.Lock()
		defer r3.gate.mu.Unlock()
		count := 0
		for _, o := range r3.gate.origins {
			count += len(o.asking.waiting)
		}
		return count
	}
	hello, places := clientHello(t), 2*perAsker
	for range 300 {
		conn, err := net.Dial("tcp", c.peers[2].Address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write(hello); err != nil {
			t.Fatal(err)
		}
	}
	transporttest.Eventually(t, "the others to be closed", func() bool {
		anybody, _ := r3.gate.waiting()
		return anybody == 0 && asking() == places
	})
	exchange(t, c.run(t, 1, nil), r3)
	exchange(t, c.run(t, 2, nil), r3)
	conn, err := c.asks(3)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.NetConn().Close()
	if err := answered(conn); err != nil {
		t.Error(err)
	}
	if n := asking(); n > places {
		t.Errorf("%d ask at once, and the most is %d", n, places)
	}
}

// TestAskedTooOften: those who ask have a rate of their own.
func TestAskedTooOften(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	r2 := c.run(t, 2, func(o *Options) {
		questions(t, 2)(o)
		o.Network.HandshakeRate = 0.001
	})
	refused := 0
	for range 2 * perPeer {
		conn, err := c.asks(2)
		if err != nil {
			refused++
			continue
		}
		defer conn.NetConn().Close()
	}
	if refused != perPeer {
		t.Errorf("%d of %d were refused, want %d", refused, 2*perPeer, perPeer)
	}
	exchange(t, c.run(t, 1, nil), r2)
	r2.log.says(t, errAskedTooOften.Error())
}
