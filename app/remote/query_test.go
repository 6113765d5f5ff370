package remote

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vnet"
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
		if result, ok, asked := s.Ask([]byte(payload)); ok || !asked || s.QueryFailed(result) != (payload == "panic") {
			t.Errorf("%s: %q, %v, %v", payload, result, ok, asked)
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

func TestSeveralQueriesPerRoundTrip(t *testing.T) {
	t.Parallel()
	s, socket := start(t)
	serve(t, socket, readable{&versioned{ledger: &ledger{t: t}}}, Options{})
	want(t, s.Deliver(batch(1, 5)), 1, 5)
	ask := func(payloads string, budget time.Duration) [][]byte {
		return s.AskSeveral(bytes.Fields([]byte(payloads)), budget)
	}
	trips := 0
	for left := 1000; left > 0 && trips < 1000; trips++ {
		left -= len(ask(strings.Repeat("last ", min(left, s.QueryRoom())), time.Hour))
	}
	if trips != 11 { // 1, 2, 4 ... 256, 256 and the rest
		t.Errorf("1,000 queries took %d round trips, want 11", trips)
	}
	got := ask("last set panic last", time.Hour)
	if fmt.Sprintf("%s", got) != "[5  \x00 5]" || got[1] != nil || !s.QueryFailed(got[2]) {
		t.Errorf("results %q", got)
	}
	if got := ask("last last", 0); len(got) != 1 {
		t.Errorf("%d answers without a budget, want 1", len(got))
	}
	if got := ask("last all last", time.Hour); len(got) != 2 {
		t.Errorf("%d answers, want none after the large one", len(got))
	}
}

// After a refusal of its extended Attach, Serve sends the plain one, but only on a connection that was open during a
// refusal: a replica that has replaced the older one must announce its protocol version. A second refusal is an error.
func TestFallbackToOlderReplica(t *testing.T) {
	t.Parallel()
	l, err := unixsock.Listen(t.TempDir(), appsocket.SocketName)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ended := make(chan error, 1)
	go func() { ended <- Serve(t.Context(), l.Path(), readable{&versioned{ledger: &ledger{t: t}}}, Options{}) }()
	refusal := (&appsocket.Refused{Code: appsocket.Protocol, Text: "invalid Attach"}).Append(nil)
	welcome := (&appsocket.Welcome{Version: appsocket.Version, Replica: 1, Epoch: 1}).Append(nil)
	accept := func() vnet.Stream {
		sock, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		return sock
	}
	respond := func(sock vnet.Stream, extended bool, response []byte) {
		defer sock.Close()
		_, body, _ := frame.NewReader(bufio.NewReader(sock), appsocket.MaxFrame).Next()
		if a, err := appsocket.ParseAttach(body); err != nil || !a.Several || a.Fails != extended || a.Extended != extended {
			t.Errorf("%+v, error %v; want extended: %v", a, err, extended)
		}
		_, _ = sock.Write(response)
	}
	respond(accept(), true, refusal)
	unused := accept()
	respond(accept(), true, welcome) // the replica was upgraded meanwhile
	if n, err := unused.Read(make([]byte, 1)); n > 0 || err == nil {
		t.Error("the upgraded replica got the plain Attach")
	}
	_ = unused.Close()
	for _, response := range [][]byte{welcome, refusal} {
		respond(accept(), true, refusal)
		spare := accept()
		respond(accept(), true, refusal)
		respond(spare, false, response)
	}
	if err := <-ended; !errors.Is(err, ErrRefused) {
		t.Error(err)
	}
}

// personal would show everything to every reader if Serve fell back to its Query method.
type personal struct{ readable }

func (personal) QueryFrom([32]byte, []byte) ([]byte, bool) { return nil, false }

func TestServeRefusesQueryFrom(t *testing.T) {
	t.Parallel()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	err := Serve(ended, t.TempDir()+"/app.sock", personal{readable{&versioned{ledger: &ledger{t: t}}}}, Options{})
	if !strings.Contains(err.Error(), "embed the application") {
		t.Errorf("got %v", err)
	}
}
