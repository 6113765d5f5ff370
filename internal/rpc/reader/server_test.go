package reader

import (
	"bufio"
	"net"
	"runtime"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/snapshot"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// idle is a replica that has executed nothing.
type idle struct {
	records *delivery.Records
	marks   atomic.Int64 // that it was asked for
}

func (r *idle) Mark() (uint64, bool)                  { r.marks.Add(1); return 0, true }
func (*idle) Checkpoint() (follower.Checkpoint, bool) { return follower.Checkpoint{}, true }
func (r *idle) Records() *delivery.Records            { return r.records }
func (*idle) Store() *snapshot.Store                  { return nil }

var memberKey = [32]byte{0xff}

func newServer(t *testing.T) (*Server, *idle) {
	r := &idle{records: delivery.NewRecords(1, 1, 1<<20, 1<<20)}
	s := NewServer(config.Cluster{Epoch: 1, AnyReader: true, Replicas: []config.Replica{{PublicKey: memberKey[:]}}}, r,
		ServerOptions{})
	t.Cleanup(s.Close)
	return s, r
}

// connect is the reader's end of a connection without any buffer; nil if it is refused.
func connect(s *Server, key [32]byte) net.Conn { return connectFrom(s, key, 0) }

// remote is a pipe that reports a source address.
type remote struct {
	net.Conn
	host byte
}

func (r remote) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IP{192, 0, 2, r.host}} }

func connectFrom(s *Server, key [32]byte, host byte) net.Conn {
	here, there := net.Pipe()
	_, serve := s.Admit(remote{there, host}, func() { there.Close() }, key, s.digest, 0)
	if serve == nil {
		return nil
	}
	go serve(bufio.NewReader(there))
	return here
}

func ask(conn net.Conn, q follower.Question) error {
	_, err := conn.Write(appendFrame(nil, q.Append))
	return err
}

// answers reports whether a question for the mark is answered.
func answers(conn net.Conn) bool {
	if conn == nil || ask(conn, follower.Question{Topic: follower.Marks, Number: 7}) != nil {
		return false
	}
	body, _ := readFrame(bufio.NewReader(conn), maxAnswer, nil)
	a, err := follower.ParseAnswer(body)
	return err == nil && a.Number == 7
}

func wantClosed(t *testing.T, conn net.Conn, what string) {
	t.Helper()
	if _, err := conn.Read(make([]byte, 1)); err == nil {
		t.Errorf("%s is answered", what)
	}
}

// TestPlacesOfReaders: no key keeps another one out, and no crowd a replica.
func TestPlacesOfReaders(t *testing.T) {
	s, _ := newServer(t)
	var greedy []net.Conn
	for range mostPerKey + 1 {
		greedy = append(greedy, connect(s, [32]byte{}))
	}
	wantClosed(t, greedy[0], "the oldest of too many connections of a key")
	for i := 1; i < mostConns; i++ {
		if !answers(connect(s, [32]byte{byte(i)})) {
			t.Fatalf("reader %d has no place, and another key has several", i)
		}
	}
	wantClosed(t, greedy[mostPerKey-1], "a second connection of a key while others have none")
	if connect(s, [32]byte{mostConns}) != nil || !answers(greedy[mostPerKey]) || !answers(connect(s, memberKey)) {
		t.Error("when all places are taken, a reader gets one or loses its last, or a replica gets none")
	}
	if got := s.Connections(); got.Open != mostConns || got.Limit != mostConns || got.Refused != mostPerKey+1 {
		t.Errorf("after %d displaced readers and a refused one: %+v", mostPerKey, got)
	}
	if a, serve := s.Admit(nil, nil, memberKey, [32]byte{1}, 0); serve != nil || a.Denied || a.Epoch != 1 {
		t.Errorf("a reader with another configuration: %+v", a)
	}
}

// TestStoppedReader: one that reads nothing gets one answer made, holds up nobody, and leaves nothing behind however
// much it asks.
func TestStoppedReader(t *testing.T) {
	s, r := newServer(t)
	stopped, before := connect(s, [32]byte{1}), runtime.NumGoroutine()
	for i := range uint64(1000) {
		topic := follower.Digests + follower.Topic(i%2)
		if err := ask(stopped, follower.Question{Topic: topic, Number: i, Ordinal: 1 + i, Index: 1}); err != nil {
			t.Fatal(err)
		}
	}
	if more := runtime.NumGoroutine() - before; more > 2 {
		t.Errorf("questions that wait for the stream take %d goroutines", more)
	}
	mark := (&follower.Question{Topic: follower.Marks}).Append
	if _, err := stopped.Write(appendFrame(appendFrame(appendFrame(nil, mark), mark), mark)); err != nil {
		t.Fatal(err)
	}
	if !answers(connect(s, [32]byte{2})) || r.marks.Load() > 2 {
		t.Errorf("another reader is not answered, or %d marks were looked up", r.marks.Load())
	}
}

// TestMalformedQuestions: each ends the connection.
func TestMalformedQuestions(t *testing.T) {
	s, _ := newServer(t)
	for what, frame := range map[string][]byte{
		"an empty frame":   {0, 0, 0, 0},
		"an early Leave":   leaveFrame(),
		"a huge frame":     {1, 0, 1, 0},
		"an unknown topic": appendFrame(nil, (&follower.Question{Topic: 9}).Append),
		"ordinal 0":        appendFrame(nil, (&follower.Question{Topic: follower.Digests}).Append),
	} {
		conn := connect(s, [32]byte{1})
		if _, err := conn.Write(frame); err != nil {
			t.Fatal(err)
		}
		wantClosed(t, conn, what)
	}
}
