package operator

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/internal/reconfig"
)

const (
	questionRate = 50          // questions a second of one connection that are answered
	mostLarge    = 4           // questions and answers larger than smallFrame in memory, of all connections
	placeCheck   = time.Second // between two looks whether who waits for one of these places is still connected
)

// large has the places of large questions and answers.
var large = make(chan struct{}, mostLarge)

// conversation is one connection on which questions are answered.
type conversation struct {
	conn   net.Conn
	in     *bufio.Reader
	member Member
	next   chan error // nil when the first byte of the next question is here, or why there will be none
	placed bool       // has a place of large
	// challenge is what a replica has to sign that wants to be renewed; nil: none was asked for.
	challenge *[32]byte
	reader    func(*bufio.Reader) // takes the connection over after this answer; nil: nobody does
}

// Serve answers the questions on a connection, whose TLS handshake is done, until the other side ends it or breaks a
// rule. It closes the connection.
func Serve(conn net.Conn, m Member) error {
	defer conn.Close()
	c := &conversation{conn: conn, in: bufio.NewReader(conn), member: m, next: make(chan error, 1)}
	pace := rate.NewLimiter(questionRate, questionRate)
	err := c.await()
	for err == nil {
		if err = pace.Wait(context.Background()); err == nil {
			c.answer()
			err = <-c.next
		}
		if c.reader != nil {
			c.reader(c.in)
			return nil
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// await waits for the first byte of a question.
func (c *conversation) await() error {
	if err := c.conn.SetReadDeadline(time.Now().Add(idleTime)); err != nil {
		return err
	}
	_, err := c.in.Peek(1)
	return err
}

// answer answers the question whose first byte is here.
func (c *conversation) answer() {
	defer c.leavePlace()
	q, err := c.read()
	if err != nil {
		_ = write(c.conn, &answer{Version: version, Error: err.Error()}) // perhaps nobody is there any more
		c.next <- err
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), decideTime)
	defer cancel()
	go func() {
		err := c.await()
		if err != nil {
			cancel() // nobody waits for the answer any more
		}
		c.next <- err
	}()
	a, err := c.answerTo(ctx, q)
	if err != nil {
		a.Error, a.Later = err.Error(), errors.Is(err, ErrLater)
	}
	a.Version = version
	if write(c.conn, a) != nil {
		c.conn.Close() // which ends await
	}
	if a.then != nil {
		a.then()
	}
}

func (c *conversation) read() (*question, error) {
	if err := c.conn.SetReadDeadline(time.Now().Add(frameTime)); err != nil {
		return nil, err
	}
	size, err := readSize(c.in)
	if err != nil {
		return nil, err
	}
	if err = c.takePlace(size); err != nil {
		return nil, err
	}
	if err = c.conn.SetReadDeadline(time.Now().Add(frameTime)); err != nil {
		return nil, err
	}
	text := make([]byte, size)
	if _, err = io.ReadFull(c.in, text); err != nil {
		return nil, err
	}
	var q question
	if err = json.Unmarshal(text, &q); err != nil {
		return nil, fmt.Errorf("this is not a question: %w", err)
	}
	return &q, nil
}

// takePlace waits until there is a place for so many bytes, if they need one. It fails if this side closes the
// connection meanwhile.
func (c *conversation) takePlace(size int) error {
	if size <= smallFrame {
		return nil
	}
	for !c.placed {
		select {
		case large <- struct{}{}:
			c.placed = true
		case <-time.After(placeCheck):
		}
		if err := c.conn.SetWriteDeadline(time.Now().Add(frameTime)); err != nil {
			return err
		}
	}
	return nil
}

func (c *conversation) leavePlace() {
	if c.placed {
		<-large
		c.placed = false
	}
}

func (c *conversation) answerTo(ctx context.Context, q *question) (a *answer, err error) {
	a = &answer{}
	switch q.Ask {
	case askState:
		s := c.member.State()
		a.State = &s
	case askVote:
		var v reconfig.Vote
		v, err = vote(q.Change, c.member)
		a.Replica, a.Signature = v.Replica, v.Signature[:]
	case askDecide:
		a.Ordinal, err = c.member.Decide(ctx, q.Decision)
	case askChain:
		if chain := c.member.Chain(q.After); len(chain) > 0 {
			err = c.show(chain[0], a)
		}
	case askRead:
		err = c.admit(q, a)
	case askFind:
		if q.Digest == nil {
			return a, errors.New("the question lacks the digest of a change")
		}
		err = c.show(c.member.Find(*q.Digest), a)
	default:
		var known bool
		if known, err = c.renew(q, a); !known {
			known, err = q.survive(ctx, c.member, a)
		}
		if !known {
			known, err = c.reset(q, a)
		}
		if !known && !q.attest(c.member, a) {
			a.Unknown = true
			err = fmt.Errorf("this replica's program does not know the question %.80q: upgrade it", q.Ask)
		}
	}
	return a, err
}

// show puts a change into an answer, if there is one.
func (c *conversation) show(d *reconfig.Document, a *answer) error {
	if d == nil {
		return nil
	}
	if err := c.takePlace(d.Size()); err != nil {
		return err
	}
	a.Change = d.Encode()
	return nil
}

// vote lets the replica judge a change that its operators have signed.
func vote(text []byte, m Member) (reconfig.Vote, error) {
	d, err := signed(text, m)
	if err != nil {
		return reconfig.Vote{}, err
	}
	return m.Vote(d)
}
