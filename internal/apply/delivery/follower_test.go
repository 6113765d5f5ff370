package delivery

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/unixsock"
)

func oneRecord(ordinal uint64) []app.Record {
	return []app.Record{{Epoch: 1, Ordinal: ordinal, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}}}
}

// TestFollowerOfALaterVersion: an application is not given records of a version that it does not know.
func TestFollowerOfALaterVersion(t *testing.T) {
	t.Parallel()
	a := app.Func(func(app.Record) []byte {
		t.Error("it is given the record")
		return nil
	})
	if dealt, err := followerOf(t, a).Deliver(oneRecord(1), 1); dealt || err == nil {
		t.Errorf("dealt %v, error %v", dealt, err)
	}
}

// attached is a process on the socket of a follower.
type attached struct {
	net.Conn
	frames *frame.Reader
}

// expect reads the next frame, which has to be of a kind.
func (p attached) expect(t *testing.T, want byte) {
	t.Helper()
	if kind, body, err := p.frames.Next(); err != nil || kind != want {
		t.Fatalf("a frame of kind %d, %q, error %v; want kind %d", kind, body, err, want)
	}
}

// followerSocket is the adapter of a socket, and how a process attaches there and is welcome.
func followerSocket(t *testing.T) (*Adapter, func(appsocket.Attach) attached) {
	s, dir := appsocket.New(appsocket.Info{Epoch: 1, Follower: true}, slog.New(slog.DiscardHandler)), t.TempDir()
	if err := s.Listen(dir, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return followerOf(t, s), func(a appsocket.Attach) attached {
		sock, err := unixsock.Dial(t.Context(), dir, appsocket.SocketName)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { sock.Close() })
		a.Version, a.Resume = appsocket.Version, true
		if _, err := sock.Write(a.Append(nil)); err != nil {
			t.Fatal(err)
		}
		p := attached{sock, frame.NewReader(bufio.NewReader(sock), appsocket.MaxFrame)}
		p.expect(t, appsocket.KindWelcome)
		return p
	}
}

// TestProcessOfAnEarlierFollower: what it has may have been given up. It gets the checkpoint although it has more, and
// is refused if there is none.
func TestProcessOfAnEarlierFollower(t *testing.T) {
	t.Parallel()
	lived := appsocket.Attach{Epoch: 1, After: app.Position{Ordinal: 120, Index: 1}, Way: app.EnginesWay}
	d, attach := followerSocket(t)
	p, done := attach(lived), make(chan error, 2)
	go func() {
		done <- d.Install(Position{}, follower.Checkpoint{Ordinal: 100, Records: 1}, 1, 0,
			func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("")), nil })
	}()
	p.expect(t, appsocket.KindRestore)
	p.expect(t, appsocket.KindRestoreData)
	verdict := appsocket.Verdict{At: app.Position{Ordinal: 100, Index: 1}}
	if _, err := p.Write(verdict.Append(nil, appsocket.KindRestored)); err != nil || <-done != nil {
		t.Fatal("the checkpoint is not restored: ", err)
	}
	go func() {
		_, err := d.Deliver(oneRecord(101), 0)
		done <- err
	}()
	p.expect(t, appsocket.KindRecords)

	early, attach := followerSocket(t)
	p = attach(lived)
	go func() { done <- early.Install(Position{}, follower.Checkpoint{}, 1, 0, nil) }()
	p.expect(t, appsocket.KindRefused)
}

// TestOwnWayAtAFollower: a process that would wait for a transfer point for ever ends the follower.
func TestOwnWayAtAFollower(t *testing.T) {
	t.Parallel()
	d, attach := followerSocket(t)
	attach(appsocket.Attach{Epoch: 1, Way: app.OwnWay})
	if err := d.Install(Position{}, follower.Checkpoint{Ordinal: 100, Records: 1}, 1, 0, nil); !errors.Is(err, errOwnWay) {
		t.Errorf("a checkpoint: %v", err)
	}
	if dealt, err := d.Deliver(oneRecord(101), 0); dealt || !errors.Is(err, errOwnWay) {
		t.Errorf("a record counts as applied that the process is never given: %v", err)
	}
}

func followerOf(t *testing.T, application app.Application) *Adapter {
	t.Helper()
	a, err := NewFollowerAdapter(application, Options{Cluster: [32]byte{1}, Log: slog.New(slog.DiscardHandler)}, func() {})
	if err != nil {
		t.Fatal(err)
	}
	return a
}
