package appsocket

import (
	"io"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// A process that attaches again without its state gets the pending snapshot, and not the one before it.
func TestAttachDuringSecondRestore(t *testing.T) {
	s, dir := start(t)
	empty := Attach{Resume: true, Way: app.EnginesWay}
	done := make(chan error, 2)
	restore := func(at Position, state string) {
		done <- s.Jump(at, func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(state)), nil })
	}
	p := connect(t, dir)
	expect := func(state string) {
		t.Helper()
		p.next(KindRestore)
		if data := p.next(KindRestoreData); !strings.HasSuffix(string(data), state) {
			t.Fatalf("the process gets %q, want %q", data, state)
		}
	}
	p.attach(empty)
	first := Position{Ordinal: 8, Index: 1}
	go restore(first, "first")
	expect("first")
	v := Verdict{At: first, Mark: Done}
	p.send(v.Append(nil, KindRestored))
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	go restore(Position{Ordinal: 16, Index: 1}, "second")
	expect("second")
	_ = p.sock.Close()
	p = connect(t, dir)
	p.attach(empty)
	expect("second")
}
