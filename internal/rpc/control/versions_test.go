package control

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	labwait "github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/sys/unixsock"
)

// TestRepeatable: the client has the update's number before the replica has the update.
func TestRepeatable(t *testing.T) {
	t.Parallel()
	f, _, dir := serve(t)
	f.hold = true
	c := dial(t, dir)
	numbers := make(chan uint64, 1)
	outcome, err := c.SendRepeatable(0, []byte("x"), func(seq uint64) { numbers <- seq })
	if err != nil {
		t.Fatal(err)
	}
	if seq := <-numbers; seq != 1 {
		t.Errorf("number %d", seq)
	}
	labwait.Until(t, "the update is held", f.locked(func() bool { return len(f.held) == 1 }))
	f.release()
	if o := <-outcome; o.Err != nil || o.Result.Seq != 1 {
		t.Errorf("%+v", o)
	}
}

// hearing is a replica that tells what becomes of the numbers of updates.
type hearing struct {
	*fake
	noted chan error
}

func (h hearing) Submit(ctx context.Context, u Update, done func(Result, error)) {
	if u.Note != nil {
		h.noted <- u.Note(1)
	}
	h.fake.Submit(ctx, Update{Payload: u.Payload}, done)
}

// TestNumberIsNotNoted: a replica that has written the number does not take the update of a client that has not noted
// it.
func TestNumberIsNotNoted(t *testing.T) {
	t.Parallel()
	refused := func(err error) bool { return err != nil }
	last := func(err error) bool { return errors.As(err, new(*Failure)) }
	for name, c := range map[string]struct {
		then func(*Server, net.Conn)
		ok   func(error) bool
	}{
		"the client leaves":       {func(_ *Server, sock net.Conn) { _ = sock.Close() }, refused},
		"the replica stops":       {func(s *Server, _ net.Conn) { _ = s.Close() }, last},
		"the client goes on":      {say(request{kind: kindStatus, number: 1}), refused},
		"it noted another one":    {say(request{kind: kindNoted, number: 2}), refused},
		"the client has noted it": {say(request{kind: kindNoted, number: 1}), func(err error) bool { return err == nil }},
	} {
		h, dir := hearing{newFake(), make(chan error, 1)}, t.TempDir()
		s, err := Serve(dir, h, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		sock, err := unixsock.Dial(t.Context(), dir, SocketName)
		if err != nil {
			t.Fatal(err)
		}
		defer sock.Close()
		hello := request{kind: kindHello, version: version}.append(nil)
		if _, err := sock.Write(request{kind: kindRepeatable, number: 1}.append(hello)); err != nil {
			t.Fatal(err)
		}
		frames := frame.NewReader(sock, maxAnswer)
		for _, want := range []byte{kindWelcome, kindNumber} {
			if kind, _, err := frames.Next(); err != nil || kind != want {
				t.Fatalf("%s: frame %d, %v", name, kind, err)
			}
		}
		c.then(s, sock)
		if err := <-h.noted; !c.ok(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// say sends a request.
func say(q request) func(*Server, net.Conn) {
	return func(_ *Server, sock net.Conn) { _, _ = sock.Write(q.append(nil)) }
}

// slow is a replica that looks at updates only when it may.
type slow struct {
	hearing
	may chan struct{}
}

func (s slow) Submit(ctx context.Context, u Update, done func(Result, error)) {
	<-s.may
	s.hearing.Submit(ctx, u, done)
}

// TestWithdraw: a replica that comes to an update after its client has withdrawn it does not take it.
func TestWithdraw(t *testing.T) {
	t.Parallel()
	r, dir := slow{hearing{newFake(), make(chan error, 1)}, make(chan struct{})}, t.TempDir()
	s, err := Serve(dir, r, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c := dial(t, dir)
	outcome, err := c.SendRepeatable(0, nil, func(uint64) { t.Error("the client has a number") })
	if err != nil {
		t.Fatal(err)
	}
	next := make(chan error)
	go func() { // it waits for the number of the first
		_, err := c.Send(nil)
		next <- err
	}()
	c.Withdraw()
	close(r.may)
	if err := <-r.noted; err == nil {
		t.Error("the replica takes the update")
	}
	if o := <-outcome; !errors.Is(o.Err, errLeft) {
		t.Errorf("%+v", o)
	}
	if err := <-next; !errors.Is(err, errLeft) {
		t.Errorf("after that: %v", err)
	}
}

// TestNumberIsNotTaken: a client that does not read holds the replica up only for a while, and is sent away.
func TestNumberIsNotTaken(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	h, dir := hearing{newFake(), make(chan error, 2)}, t.TempDir()
	h.update = maxUpdate
	s, err := Serve(dir, h, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	sock, err := unixsock.Dial(t.Context(), dir, SocketName)
	if err != nil {
		t.Fatal(err)
	}
	defer sock.Close()
	_ = sock.SetDeadline(time.Now().Add(generous))
	hello := request{kind: kindHello, version: version}.append(nil)
	large := request{kind: kindSubmit, number: 1, payload: make([]byte, maxUpdate)}.append(hello)
	if _, err := sock.Write(large); err != nil {
		t.Fatal(err)
	}
	welcome := answer{kind: kindWelcome, version: version, info: h.Info()}.append(nil)
	if _, err := io.ReadFull(sock, make([]byte, len(welcome)+1)); err != nil { // and the first byte of a large result
		t.Fatal(err)
	}
	two := request{kind: kindRepeatable, number: 3}.append(request{kind: kindRepeatable, number: 2}.append(nil))
	if _, err := sock.Write(two); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-h.noted:
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%v, want a timeout", err)
		}
	case <-time.After(generous):
		t.Fatal("the replica waits for a client that does not read")
	}
	if _, err := io.Copy(io.Discard, sock); errors.Is(err, os.ErrDeadlineExceeded) || len(h.noted) > 0 {
		t.Errorf("the conversation goes on: %v, %d more numbers", err, len(h.noted))
	}
}

// TestRepeatedUpdateAboveTheLimit: only the replica knows whether it executed the update under a higher limit.
func TestRepeatedUpdateAboveTheLimit(t *testing.T) {
	t.Parallel()
	f, _, dir := serve(t)
	outcome, err := dial(t, dir).SendRepeatable(7, make([]byte, f.update+1), func(uint64) {})
	if err != nil {
		t.Fatal(err)
	}
	if o := <-outcome; o.Err != nil {
		t.Errorf("want the replica's result, got %v", o.Err)
	}
}
