package admin

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// serve serves a replica that is in order until the test ends.
func serve(t *testing.T) (s *Server, address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s = Serve(l, stub(inOrder), slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s, l.Addr().String()
}

// TestAskedTooOften: what is more than the limit is refused, and whoever asks for too much uses up nobody else's.
func TestAskedTooOften(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newTurns().limit(Handler(stub(inOrder)))
		ask := func(path, from string) int {
			r := httptest.NewRequest(http.MethodGet, path, nil)
			r.RemoteAddr = from
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			return w.Code
		}
		for i := range mostRate + 1 {
			want := http.StatusOK
			if i == mostRate {
				want = http.StatusTooManyRequests
			}
			if code := ask("/?format=json", fmt.Sprintf("192.0.2.1:%d", 1000+i)); code != want {
				t.Errorf("request %d: %d, want %d", i+1, code, want)
			}
		}
		if code := ask("/healthz", "192.0.2.2:1"); code != http.StatusOK {
			t.Errorf("whoever asks for the first time whether it works: %d", code)
		}
		if code := ask("/metrics", "192.0.2.2:1"); code != http.StatusTooManyRequests {
			t.Errorf("metrics beyond what all may have together: %d", code)
		}
		<-time.After(time.Second) // of the test's own clock
		if code := ask("/metrics", "192.0.2.1:1"); code != http.StatusOK {
			t.Errorf("a second later: %d", code)
		}
	})
}

// TestManyAddresses: however many addresses ask, those that are remembered are few.
func TestManyAddresses(t *testing.T) {
	t.Parallel()
	all := newTurns()
	for i := range 3 * mostPaces {
		all.of(fmt.Sprintf("10.0.%d.%d:1", i>>8, i&255)).Allow()
	}
	if n := len(all.paces); n > mostPaces {
		t.Errorf("%d addresses are remembered", n)
	}
}

// TestLongHeader: nobody's header is without end.
func TestLongHeader(t *testing.T) {
	t.Parallel()
	_, address := serve(t)
	c := newAsker(t, address)
	if code := c.ask("X-Long: " + strings.Repeat("x",
		2*mostHeader) + "\r\n"); code != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("a header of %d bytes: %d", 2*mostHeader, code)
	}
}

// TestServerHasFewConnections: however many connections somebody holds, silent, in the middle of a request or after
// one, whoever asks is answered, and no more than a few are open.
func TestServerHasFewConnections(t *testing.T) {
	t.Parallel()
	s, address := serve(t)
	for i := range 10 * mostConns {
		c := newAsker(t, address)
		if i%3 == 1 { // it may have had to give way already
			_, _ = io.WriteString(c.conn, "GET /healthz HTTP/1.1\r\nHost: localhost\r\nX-Half: ")
		} else if i%12 == 2 && c.ask("") != http.StatusOK {
			t.Errorf("connection %d is not answered", i+1)
		}
	}
	for range 3 {
		if code := newAsker(t, address).ask(""); code != http.StatusOK {
			t.Errorf("beside held connections: %d", code)
		}
	}
	if n := s.listener.callers.Len(); n > mostConns {
		t.Errorf("%d connections are open", n)
	}
}

// asker is one connection to a server.
type asker struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func newAsker(t *testing.T, address string) *asker {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil { // a test that fails does not hang
		t.Fatal(err)
	}
	return &asker{t, c, bufio.NewReader(c)}
}

// ask sends one request, with more lines in its header, and returns the status of the answer.
func (c *asker) ask(header string) int {
	if _, err := io.WriteString(c.conn, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n"+header+"\r\n"); err != nil {
		c.t.Error(err)
		return 0
	}
	return c.read()
}

// read returns the status of the next response.
func (c *asker) read() int {
	answer, err := http.ReadResponse(c.in, nil)
	if err != nil {
		c.t.Error(err)
		return 0
	}
	_, _ = io.Copy(io.Discard, answer.Body)
	return answer.StatusCode
}

// TestServerHasTimes: whoever connects and says nothing, or half of what there is to say, loses the connection.
func TestServerHasTimes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, said := range []string{"", "GET /healthz HTTP/1.1\r\nHo", "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"} {
			ours, theirs := net.Pipe()
			s := Serve(&single{conn: theirs, closed: make(chan struct{})}, stub(inOrder), slog.New(slog.DiscardHandler))
			began := time.Now()
			go func() { _, _ = io.WriteString(ours, said) }()
			_, _ = io.Copy(io.Discard, ours) // until the server closes it
			if took := time.Since(began); took > idleTime {
				t.Errorf("after %q the connection lived for %s", said, took)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}

// single is a listener with one connection.
type single struct {
	conn   net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *single) Accept() (net.Conn, error) {
	if c := l.conn; c != nil {
		l.conn = nil
		return c, nil
	}
	<-l.closed
	return nil, net.ErrClosed
}
func (l *single) Addr() net.Addr { return &net.TCPAddr{} }
func (l *single) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// The second request is pipelined.
func TestActiveRequestIsNotEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		s := Serve(&single{conn: theirs, closed: make(chan struct{})}, stub(inOrder), slog.New(slog.DiscardHandler))
		defer s.Close()
		c := &asker{t, ours, bufio.NewReader(ours)}
		fill := func() {
			for range mostConns {
				idle, _ := net.Pipe()
				s.listener.callers.Add(idle)
			}
		}
		_, _ = io.WriteString(ours, strings.Repeat("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n", 2))
		for i := range 2 {
			synctest.Wait() // the response waits for its reader
			fill()
			if code := c.read(); code != http.StatusOK {
				t.Errorf("request %d: status %d", i+1, code)
			}
		}
		synctest.Wait()
		fill()
		if _, err := ours.Write([]byte("G")); err == nil {
			t.Error("the idle connection was not evicted")
		}
	})
}
