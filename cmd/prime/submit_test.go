package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/unixsock"
)

// TestUnknownOutcome: who gets no result hears that the update may still be executed, and how to submit it again
// without executing it twice.
func TestUnknownOutcome(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	dir := serveStandIn(t, &standIn{})
	again := shell.Command("prime", "submit", "--dir", dir, "--number", "7@r3", "never")
	r := command("submit", "--dir", dir, "--timeout", "1s", "never")
	if r.code != exitUnknown || !strings.Contains(r.err, "may still be executed") ||
		!strings.HasSuffix(r.err, again+"\n") {
		t.Errorf("exit %d: %s", r.code, r.err)
	}
	r = command("submit", "--dir", dir, "--timeout", "1s", "--json", "--number", "0", "never")
	if u := decode[undecided](t, r.out); r.code != exitUnknown || u.Outcome != "unknown" || u.Seq != 7 ||
		u.Number != "7@r3" {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	r = command("submit", "--dir", dir, "--timeout", "1s", "--number", "0", "stuck")
	if r.code != exitFailed || !strings.Contains(r.err, "did not accept the update") {
		t.Errorf("exit %d: %s", r.code, r.err)
	}
	r = command("submit", "--dir", dir, "--json", "--number", "0", "full")
	if u := decode[undecided](t, r.out); r.code != exitFailed || u.Outcome != "refused" {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	r = command("submit", "--dir", dir, "--json", "--number", "7", "executed")
	if u := decode[undecided](t, r.out); r.code != exitDone || u.Outcome != "executed" {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	r = command("submit", "--dir", dir, "--json", "--number", "0", "forgotten") // a new one was certainly not executed
	if u := decode[undecided](t, r.out); r.code != exitFailed || u.Outcome != "refused" {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	r = command("submit", "--dir", dir, "--json", "--number", "7", "forgotten")
	if u := decode[undecided](t, r.out); r.code != exitUnknown || u.Outcome != "expired" || u.Number != "" {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	r = command("submit", "--dir", dir, "--json", "--number", "7", "full") // refused now, but what of the first time?
	if u := decode[undecided](t, r.out); r.code != exitUnknown || u.Outcome != "unknown" || u.Seq != 7 {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	r = command("submit", "--dir", t.TempDir(), "--json", "--timeout", "1s", "--number", "7", "x")
	if u := decode[undecided](t, r.out); r.code != exitUnknown || u.Outcome != "unknown" || u.Seq != 7 {
		t.Errorf("without a replica: exit %d: %s%s", r.code, r.out, r.err)
	}
	if r = command("submit", "--dir", dir, "--number", "7", "-"); r.code != exitUsage {
		t.Errorf("exit %d for a number of many updates: %s", r.code, r.err)
	}
}

// TestNumberOfAnotherReplica: an update that is repeated at another replica would be executed twice. It is refused
// where the number says whose it is, and else whoever repeats it is told.
func TestNumberOfAnotherReplica(t *testing.T) {
	t.Parallel()
	dir := serveStandIn(t, &standIn{}) // r3
	r := command("submit", "--dir", dir, "--number", "7@r2", "executed")
	if r.code != exitUsage || !strings.Contains(r.err, "r2 assigned this number, but this is r3") || r.out != "" {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	r = command("submit", "--dir", dir, "--number", "7", "executed")
	if r.code != exitDone || !strings.Contains(r.err, "if r3 assigned that number") {
		t.Errorf("exit %d: %s", r.code, r.err)
	}
	r = command("submit", "--dir", dir, "--number", "7@r3", "executed")
	if r.code != exitDone || strings.Contains(r.err, "assigned") {
		t.Errorf("exit %d: %s", r.code, r.err)
	}
	for _, bad := range []string{"7@", "7@r0", "r1", "-1", "7@r3@r2"} {
		if r = command("submit", "--dir", dir, "--number="+bad, "x"); r.code != exitUsage {
			t.Errorf("%s: exit %d: %s", bad, r.code, r.err)
		}
	}
}

// TestKilledReplica: the conversation ends while an update is under way.
func TestKilledReplica(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, says string
		number     bool // the replica has said it
		code       int
	}{
		{"after it took the update", "may still be executed: the replica closed the connection", true, exitUnknown},
		{"before", "did not accept the update", false, exitFailed},
	} {
		dir := t.TempDir()
		l, err := unixsock.Listen(dir, control.SocketName)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		go func() {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			frames := frame.NewReader(conn, 1<<10)
			_, _, _ = frames.Next() // Hello
			welcome, at := frame.Begin(nil, 65)
			_, _ = conn.Write(frame.End(append(welcome, 2, 0, 1, 1, 0, 0, 0, 100, 0, 0, 0), at))
			_, _, _ = frames.Next() // the update, which is request 1
			if c.number {
				number, at := frame.Begin(nil, 70)
				number = binary.LittleEndian.AppendUint64(number, 1)
				_, _ = conn.Write(frame.End(binary.LittleEndian.AppendUint64(number, 7), at))
			}
		}()
		r := command("submit", "--dir", dir, "x")
		if r.code != c.code || !strings.Contains(r.err, c.says) {
			t.Errorf("%s: exit %d: %s", c.name, r.code, r.err)
		}
	}
}

// TestEmbedded: the commands reach a replica that runs inside a program, unless that does not want it.
func TestEmbedded(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "plant 7")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--replicas-submit")
	dir = filepath.Join(dir, "r1")
	wantResult(t, command("status", "--dir", dir), exitFailed,
		"start it with "+shell.Command("prime", "run", "--dir", dir))
	open := func(options ...prime.Option) *prime.Replica {
		return openReplica(t, dir, append(options, prime.WithListeners(anyPort(t), anyPort(t)))...)
	}
	r := open()
	must(t, "submit", "--dir", dir, "open breaker 7")
	if out := must(t, "watch", "--dir", dir, "--from", "1", "--count", "1"); !strings.Contains(out, "open breaker 7") {
		t.Errorf("watch: %s", out)
	}
	if out := must(t, "status", "--dir", dir, "--wait"); !strings.Contains(out, "r1, running") {
		t.Errorf("status: %s", out)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	open(prime.WithoutControlSocket())
	want := "start it with the program that embeds the replica"
	if r := command("status", "--dir", dir); r.code != exitFailed || !strings.Contains(r.err, want) {
		t.Errorf("without the socket: exit %d: %s", r.code, r.err)
	}
}

func anyPort(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// brokenWriter is a standard output whose reader has exited.
type brokenWriter struct{}

func (brokenWriter) Write([]byte) (int, error) { return 0, syscall.EPIPE }

// signalWriter ends a context at the first result, as a signal would.
type signalWriter struct{ signal func() }

func (w signalWriter) Write(b []byte) (int, error) {
	w.signal()
	return len(b), nil
}

// numbering is a replica that reports each update for which the command has got a number.
type numbering struct {
	standIn
	numbered func()
}

func (n *numbering) Submit(ctx context.Context, u control.Update, done func(control.Result, error)) {
	n.standIn.Submit(ctx, u, done)
	if string(u.Payload) == "never" {
		n.numbered()
	}
}

// An unknown outcome decides the exit code, whatever else fails.
func TestUnknownOutcomeAmongOtherFailures(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"full", "a"} {
		ctx, signal := context.WithCancel(t.Context())
		defer signal()
		dir, numbered := t.TempDir(), make(chan struct{})
		server, err := control.Serve(dir, &numbering{numbered: func() { close(numbered) }},
			slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		go func() { <-numbered; signal() }()
		in, typed := io.Pipe() // stays open
		defer typed.Close()
		go fmt.Fprintf(typed, "never\n%s\n", first)
		var errs strings.Builder
		code := runContext(ctx, []string{"submit", "--dir", dir, "-"}, in, brokenWriter{}, &errs)
		if code != exitUnknown || !strings.Contains(errs.String(), "may still be executed: interrupted") {
			t.Errorf("with %q: exit %d: %s", first, code, &errs)
		}
	}
}

// A signal ends a command that waits for input. No outcome is unknown then.
func TestSignalBetweenUpdates(t *testing.T) {
	t.Parallel()
	ctx, signal := context.WithCancel(t.Context())
	defer signal()
	in, typed := io.Pipe()
	defer typed.Close()
	go fmt.Fprintln(typed, "a")
	args := []string{"submit", "--dir", serveStandIn(t, &standIn{}), "-"}
	if code := runContext(ctx, args, in, signalWriter{signal}, io.Discard); code != exitFailed {
		t.Errorf("exit %d, want %d", code, exitFailed)
	}
}
