package remote

import (
	"bufio"
	"fmt"
	"testing"

	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/unixsock"
)

// readable is a ledger that says how far it is.
type readable struct{ *versioned }

func (r readable) Query(payload []byte) ([]byte, bool) {
	switch string(payload) {
	case "last":
		return fmt.Append(nil, r.last), true
	case "all":
		return make([]byte, appsocket.MaxFrame), true
	case "panic":
		panic("a mistake")
	}
	return nil, false
}

// TestQueries: the application answers between records, and no query ends its program.
func TestQueries(t *testing.T) {
	t.Parallel()
	s, socket := start(t)
	serve(t, socket, readable{&versioned{ledger: &ledger{t: t}}}, Options{})
	want(t, s.Deliver(batch(1, 5)), 1, 5)
	for _, payload := range []string{"set", "panic"} {
		if _, ok, asked := s.Ask([]byte(payload)); ok || !asked {
			t.Errorf("%s: %v, %v", payload, ok, asked)
		}
	}
	if result, ok, _ := s.Ask([]byte("all")); !ok || len(result) <= appsocket.MaxResult {
		t.Errorf("a result that is too large has %d bytes: %v", len(result), ok)
	}
	want(t, s.Deliver(batch(6, 7)), 6, 7)
	if result, ok, _ := s.Ask([]byte("last")); !ok || string(result) != "7" {
		t.Errorf("%q, %v", result, ok)
	}
}

// TestQueriesAtOldReplicas: a program leaves out of its Attach what a replica does not know, the newest first.
func TestQueriesAtOldReplicas(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, err := unixsock.Listen(dir, appsocket.SocketName)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	serve(t, dir+"/"+appsocket.SocketName, readable{&versioned{ledger: &ledger{t: t}}}, Options{})
	for _, want := range []string{"3 true", "3 false", "0 false"} {
		sock, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer sock.Close()
		_, body, err := frame.NewReader(bufio.NewReader(sock), appsocket.MaxFrame).Next()
		if err != nil {
			t.Fatal(err)
		}
		if a, err := appsocket.ParseAttach(body); err != nil || fmt.Sprint(a.Newest, a.Queries) != want {
			t.Fatalf("it attaches with %+v, want %s: %v", a, want, err)
		}
		if _, err := sock.Write((&appsocket.Refused{Code: appsocket.Protocol, Text: "too long"}).Append(nil)); err != nil {
			t.Fatal(err)
		}
	}
}
