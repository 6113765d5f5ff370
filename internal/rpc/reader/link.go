package reader

import (
	"bufio"
	"context"
	"crypto/tls"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/stall"
)

// Pauses before a replica is tried again: doubled each time between these two.
const (
	leastPause = 20 * time.Millisecond
	mostPause  = time.Second
)

// mostQueued is how many bytes wait for a replica that does not read before its connection is given up.
const mostQueued = 1 << 20

// link is a reader's connection to one replica in one epoch.
type link struct {
	session *Session
	epoch   *epoch
	id      group.ID
	address operator.Address
	peer    *peer
	wake    chan struct{} // has a token when queue is not empty

	// Under the session's lock.
	why       string             // it is not connected, for people
	admission operator.Admission // what the replica said last
	moved     bool               // the replica may have left the epoch

	mu    sync.Mutex
	queue []byte
	end   context.CancelFunc // of the connection; nil: there is none
}

// wait waits between half a pause and all of it: all readers lose a replica at the same time.
func wait(ctx context.Context, pause time.Duration) {
	_ = chans.Sleep(ctx, pause/2+rand.N(pause/2+1))
}

// serve uses a connection on which the reader was admitted. After errLeft that is idle, and otherwise closed. If the
// reader leaves the epoch first, it stops asking, and the replica has the time of silence for its Leave.
func (l *link) serve(conn net.Conn, in *bufio.Reader) error {
	raw := conn.(*tls.Conn).NetConn() // closing that never waits for a replica that does not read
	open, end := context.WithCancel(l.peer.life)
	defer end()
	keep := context.AfterFunc(open, func() { raw.Close() })
	asking, stop := context.WithCancel(open)
	defer context.AfterFunc(l.epoch.life, stop)()
	l.mu.Lock()
	l.queue, l.end = nil, end
	l.mu.Unlock()
	var writing sync.WaitGroup
	writing.Go(func() {
		if l.write(asking, conn) != nil {
			end()
		}
	})
	l.session.connected(l)
	err := l.read(asking, conn, in)
	if err != errLeft {
		raw.Close()
	}
	stop()
	writing.Wait()
	if err == errLeft && (writeFrames(conn, leaveFrame()) != nil || !keep()) {
		raw.Close()
		return net.ErrClosed
	}
	return err
}

// send queues a frame, unless there is no connection.
func (l *link) send(body func([]byte) []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.end == nil:
	case len(l.queue) > mostQueued:
		l.end()
	default:
		l.queue = appendFrame(l.queue, body)
		signal(l.wake)
	}
}

// write sends what gathers, and now and then a question that only shows that both sides are there.
func (l *link) write(ctx context.Context, conn net.Conn) error {
	alive := time.NewTicker(keepAlive)
	defer alive.Stop()
	ping := follower.Question{Topic: follower.Marks} // its number is below that of every barrier
	l.send(ping.Append)
	for spare := []byte(nil); ; {
		select {
		case <-l.wake:
		case <-alive.C:
			l.send(ping.Append)
		case <-ctx.Done():
			return nil
		}
		l.mu.Lock()
		spare, l.queue = l.queue, spare[:0]
		l.mu.Unlock()
		if err := writeFrames(conn, spare); err != nil {
			return err
		}
	}
}

func writeFrames(conn net.Conn, frames []byte) error {
	_ = conn.SetWriteDeadline(time.Now().Add(writeTime)) // if the connection is closed, Write fails
	_, err := conn.Write(frames)
	return err
}

// read hands on what the replica says. One that breaks a rule is disconnected like one that is gone.
func (l *link) read(ctx context.Context, conn net.Conn, in *bufio.Reader) error {
	deadline := &stall.Deadline{Set: conn.SetReadDeadline, Timeout: silence}
	for {
		if ctx.Err() != nil {
			deadline = nil // frames no longer extend the wait for Leave
		}
		body, err := readFrame(in, maxAnswer, deadline)
		if err != nil {
			return err
		}
		if string(body) == leave {
			return errLeft
		}
		if follower.Topic(body[0]) == follower.Blocks {
			if l.epoch.agent != nil {
				l.epoch.agent.Deliver(ctx, l.id, body[1:])
			}
			continue
		}
		a, err := follower.ParseAnswer(body)
		if err != nil {
			return err
		}
		l.session.hear(l, &a)
	}
}

// signal puts a token into a channel that has room for one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Dialing is Status.Why of a replica whose first dial has neither succeeded nor failed yet.
const Dialing = "connecting"
