package remote

import (
	"bufio"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/unixsock"
)

// TestForgottenResultIsNotEmpty: a replica of release 3 that has restarted delivers records again whose results the
// application no longer holds. Serve answers none of them, and attaches again without asking for them.
func TestForgottenResultIsNotEmpty(t *testing.T) {
	t.Parallel()
	dir, has := t.TempDir(), Position{Ordinal: 2, Index: 2}
	l, err := unixsock.Listen(dir, appsocket.SocketName)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ended := make(chan error)
	go func() { ended <- Serve(t.Context(), l.Path(), app.Func(nil), Options{After: has}) }()
	t.Cleanup(func() { <-ended })
	for i, again := range []bool{false, true, false} {
		sock, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		frames := frame.NewReader(bufio.NewReader(sock), appsocket.MaxFrame)
		_, body, _ := frames.Next()
		if a, err := appsocket.ParseAttach(body); err != nil || a.Again != again || a.After != has {
			t.Fatalf("connection %d: %+v, error %v", i+1, a, err)
		}
		w := appsocket.Welcome{Version: appsocket.Version, Replica: 1, Epoch: 1, After: has}
		if !again {
			_, _ = sock.Write(w.Append(nil))
		} else {
			w.After = Position{}
			_, _ = sock.Write(appsocket.AppendRecords(w.Append(nil), batch(1, 2)))
			if kind, _, err := frames.Next(); err == nil {
				t.Fatalf("the records are answered with a frame of kind %d", kind)
			}
		}
		_ = sock.Close()
	}
}

// Serve reports the epoch of the last record, although Welcome names the first epoch of the stream. Otherwise the
// replica would replace the state at each restart after a forced reconfiguration.
func TestAttachReportsTheLastEpoch(t *testing.T) {
	t.Parallel()
	l, err := unixsock.Listen(t.TempDir(), appsocket.SocketName)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	serve(t, l.Path(), &ledger{t: t, last: 50}, Options{Epoch: 3, After: Position{Ordinal: 50, Index: 1}})
	for i, want := range []uint32{3, 3, 4} {
		sock, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		frames := frame.NewReader(bufio.NewReader(sock), appsocket.MaxFrame)
		_, body, _ := frames.Next()
		a, err := appsocket.ParseAttach(body)
		if err != nil || a.Epoch != want {
			t.Errorf("connection %d reports epoch %d, want %d; error %v", i+1, a.Epoch, want, err)
		}
		w := appsocket.Welcome{Version: appsocket.Version, Replica: 1, Epoch: 1, After: a.After}
		_, _ = sock.Write(w.Append(nil))
		if i == 1 {
			records := batch(51, 51)
			records[0].Epoch = 4
			_, _ = sock.Write(appsocket.AppendRecords(nil, records))
			_, _, _ = frames.Next() // the results
		}
		_ = sock.Close()
	}
}

// gapped is an app.Transferrer that reports its gap.
type gapped struct {
	app.Transferrer
	gap chan struct{}
}

func (g gapped) Gap(_, _ Position) { close(g.gap) }

// Serve does not report a discarded state again, because a replica that has restarted would resume it.
func TestAttachAfterAGap(t *testing.T) {
	t.Parallel()
	has := Position{Ordinal: 51, Index: 1}
	for _, usable := range []Position{has, {}} {
		l, err := unixsock.Listen(t.TempDir(), appsocket.SocketName)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		g := gapped{gap: make(chan struct{})}
		serve(t, l.Path(), g, Options{Epoch: 1, After: has})
		for i, want := range []Position{has, usable} {
			sock, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			_, body, _ := frame.NewReader(bufio.NewReader(sock), appsocket.MaxFrame).Next()
			if a, err := appsocket.ParseAttach(body); err != nil || a.After != want {
				t.Errorf("connection %d reports %s, want %s; error %v", i+1, a.After, want, err)
			}
			if i == 0 {
				w := appsocket.Welcome{Version: appsocket.Version, Replica: 1, Epoch: 1, After: has}
				gap := appsocket.Gap{After: usable, Next: Position{Ordinal: 60, Index: 1}}
				_, _ = sock.Write(gap.Append(w.Append(nil)))
				<-g.gap
			}
			_ = sock.Close()
		}
	}
}
