package appsocket

import (
	"io"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/lab/wait"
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

// startReplaying is start for a durable replica, whose application can be ahead of it.
func startReplaying(t *testing.T) (*Server, string) {
	s, dir := start(t)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.info.Replays = true
	return s, dir
}

// A process that returns with a discarded state before its transfer point is told again that the state is unusable.
func TestCondemnedStateReturns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replaces int
		back     uint64
	}{"same state": {1, 51}, "older stored state": {1, 50}, "replaced twice": {2, 51}} {
		t.Run(name, func(t *testing.T) {
			s, dir := startReplaying(t)
			attach := func(ordinal uint64) *peer {
				p := connect(t, dir)
				p.attach(Attach{Resume: true, Epoch: 1, Way: app.OwnWay, After: Position{Ordinal: ordinal, Index: 1}})
				return p
			}
			wantGap := func(p *peer) {
				t.Helper()
				if state := s.State(); state != recovery.Transferring {
					t.Fatalf("the state is %d", state)
				}
				if g, err := ParseGap(p.next(KindGap)); err != nil || g.After != (Position{}) {
					t.Fatalf("%+v, %v", g, err)
				}
			}
			p := attach(51)
			for range c.replaces {
				if err := s.Replace(Position{Ordinal: 49, Index: 1}, nil); err != nil {
					t.Fatal(err)
				}
				wantGap(p)
			}
			_ = p.sock.Close()
			wait.Until(t, "the process is detached", func() bool { return !s.Attached() })
			wantGap(attach(c.back))
		})
	}
}

// The test for a discarded state also applies to a process that has attached before the epoch began.
func TestDistrustAfterAttach(t *testing.T) {
	t.Parallel()
	for discarded, want := range map[bool]recovery.State{true: recovery.Invalid, false: recovery.Ahead} {
		s, dir := startReplaying(t)
		has := Position{Ordinal: 51, Index: 1}
		connect(t, dir).attach(Attach{Resume: true, Epoch: 2, Way: app.EnginesWay, After: has})
		s.Govern(0, nil, func(_ app.Way, epoch uint32, ordinal uint64, _ bool) bool {
			return discarded && epoch == 2 && ordinal == 51
		})
		if s.State() != want || s.Distrusted() != discarded {
			t.Errorf("discarded %t: the state is %d, distrusted %t", discarded, s.State(), s.Distrusted())
		}
	}
}
