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
