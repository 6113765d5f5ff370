package remote

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// TestPythonApplication: the example in Python answers, writes snapshots, and comes back from one when it is killed.
func TestPythonApplication(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	interpreter, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("python3 is not here")
	}
	s, socket := start(t)
	restarts := bareAttachments(s)
	run := func() (kill func()) {
		ctx, cancel := context.WithCancel(t.Context())
		program := exec.CommandContext(ctx, interpreter, "../../examples/python/prime_application.py", socket)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			if out, err := program.CombinedOutput(); ctx.Err() == nil {
				t.Errorf("the program has ended: %v\n%s", err, out)
				_ = s.Close() // nobody waits for it
			}
		}()
		return func() { cancel(); <-ended }
	}
	pay := func(ordinal uint64, balance string) {
		t.Helper()
		b := batch(ordinal, ordinal)
		b[0].Payload = fmt.Appendf(nil, `{"to": "alice", "amount": %d}`, ordinal)
		if got := s.Deliver(b); len(got) != 1 || string(got[0]) != balance {
			t.Fatalf("%q, want %s", got, balance)
		}
	}
	kill := run()
	pay(1, "1")
	pay(2, "3")
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var state strings.Builder
	if _, err := snapshot.WriteTo(&state); err != nil || state.String() != `{"alice": 3}` {
		t.Fatal(state.String(), err)
	}
	snapshot.Release()
	pay(3, "6")
	kill()
	defer run()()
	<-restarts
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(state.String())), nil }
	if err := s.Jump(app.Position{Ordinal: 2, Index: 1}, open); err != nil {
		t.Fatal(err)
	}
	pay(3, "6") // again
	pay(4, "10")
	for i, payload := range []string{
		`{"to": "alice", "amount": 1e999}`, strings.Repeat("[", 60_000),
		`{"to": "alice", "amount": ` + strings.Repeat("9", 4300) + "}",
	} {
		b := batch(uint64(5+i), uint64(5+i))
		b[0].Payload = []byte(payload)
		if got := s.Deliver(b); len(got) != 1 || string(got[0]) != "not an update of this application" {
			t.Errorf("%.40s: %q", payload, got)
		}
	}
	pay(8, "18")
	askPython(t, s)
}

// askPython wants the balance from a query, and from an update with the same payload.
func askPython(t *testing.T, s *appsocket.Server) {
	t.Helper()
	read := batch(9, 9)
	read[0].Payload = []byte(`{"of": "alice"}`)
	if got, ok, _ := s.Ask(read[0].Payload); !ok || string(got) != "18" || string(s.Deliver(read)[0]) != "18" {
		t.Errorf("a query: %q, %v", got, ok)
	}
	if _, ok, asked := s.Ask([]byte(`{"to": "alice", "amount": 1}`)); ok || !asked {
		t.Errorf("a query that writes: %v, %v", ok, asked)
	}
}

// bareAttachments returns a channel that gets a value whenever a process attaches without the acknowledged records.
func bareAttachments(s *appsocket.Server) <-chan struct{} {
	c := make(chan struct{}, 1)
	s.Attend(func() {}, func(bare bool) {
		if bare {
			c <- struct{}{}
		}
	})
	return c
}
