package reader

import (
	"bufio"
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/apply/follower"
)

// keepable is the replica's end of a pipe. It passes on the bytes that follow the reader's Leave.
type keepable struct {
	remote
	kept chan *bufio.Reader
}

func (keepable) CanKeep() bool           { return true }
func (k keepable) Keep(in *bufio.Reader) { k.kept <- in }

func connectKeepable(t *testing.T, s *Server) (net.Conn, <-chan *bufio.Reader) {
	here, there := net.Pipe()
	k := keepable{remote{there, 0}, make(chan *bufio.Reader, 1)}
	a, serve := s.Admit(k, func() { there.Close() }, [32]byte{1}, s.digest, 0)
	if !a.Leaves {
		t.Fatalf("the admission does not announce Leave: %+v", a)
	}
	go serve(bufio.NewReader(k))
	return here, k.kept
}

// The replica finishes a frame that it has begun, also a paced one, and keeps a request that arrives with Leave.
func TestLeaveFollowsAWholeFrame(t *testing.T) {
	for _, bits := range []int64{0, 8 << 20} {
		synctest.Test(t, func(t *testing.T) {
			const size = 256 << 10
			s, askBlock := stockedServer(t, size)
			s.readers = newPace(bits)
			conn, kept := connectKeepable(t, s)
			must(conn.Write(askBlock))
			in := bufio.NewReader(conn)
			must(in.Peek(1))
			s.Leave(t.Context())
			if block := must(readFrame(in, maxAnswer, nil)); len(block) < size {
				t.Fatalf("the first frame has %d bytes", len(block))
			}
			if body := must(readFrame(in, maxAnswer, nil)); string(body) != leave {
				t.Fatalf("the second frame is %x", body)
			}
			must(conn.Write(append(leaveFrame(), "next"...)))
			next := <-kept
			<-time.After(2 * writeTime)
			if err := conn.SetDeadline(time.Time{}); err != nil {
				t.Errorf("the idle connection was closed: %v", err)
			}
			_ = conn.Close()
			if rest := string(must(io.ReadAll(next))); rest != "next" {
				t.Errorf("the idle connection has received %q", rest)
			}
		})
	}
}

// A reader that may have been revoked ignores Leave. It gets no more answers, and is disconnected after writeTime or at
// a shutdown.
func TestIgnoredLeave(t *testing.T) {
	for shutdown, want := range map[time.Duration]time.Duration{time.Hour: writeTime, time.Second: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s, r := newServer(t)
			conn, kept := connectKeepable(t, s)
			ctx, cancel := context.WithTimeout(t.Context(), shutdown)
			defer cancel()
			began := time.Now()
			s.Leave(ctx)
			go func() {
				for ask(conn, follower.Question{Topic: follower.Marks, Number: 7}) == nil {
					<-time.After(time.Second / 3)
				}
			}()
			if s.Close(); time.Since(began) > 0 { // the epoch's other connections are closed after it
				t.Errorf("Close has waited %v for the reader", time.Since(began))
			}
			got := must(io.ReadAll(conn))
			if took := time.Since(began); string(got) != string(leaveFrame()) || took != want {
				t.Errorf("the reader has received %x, and was disconnected after %v, want %v", got, took, want)
			}
			if len(kept) > 0 || r.marks.Load() > 0 {
				t.Errorf("%d connections were kept, and %d marks looked up", len(kept), r.marks.Load())
			}
			<-time.After(time.Second)
		})
	}
}
