package remote

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/rpc/appsocket"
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
