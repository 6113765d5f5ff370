package operator

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/primebft/prime/internal/sys/quota"
)

// An idle connection is one whose session has ended with its epoch. See gateway.Idle for the replica's side, and Pool
// for the other.

// askSession begins a client's next session on an idle connection.
const askSession = "session"

// idleCost replaces baseCost for the two cheap requests that every client makes after every change. At baseCost, a
// thousand unlisted clients at one address would wait two seconds for the quota.
const idleCost = 1 << 10

// ServeIdle answers one request on an idle connection. It reports whether the peer now begins a client session. After
// an error, the caller must close the connection. The other arguments are those of Serve.
func (s *Server) ServeIdle(conn net.Conn, in *bufio.Reader, m Member, party quota.Party,
	gone <-chan struct{}) (session bool, err error) {
	c := &conversation{server: s, party: party, gone: gone, conn: conn, in: in, member: m, deferred: baseCost - idleCost}
	defer c.releaseSlot()
	q, err := c.read()
	if err != nil {
		return false, err
	}
	if q.Ask == askSession {
		admission := Admission{Epoch: s.cluster.Epoch}
		if q.After != 0 && q.After != admission.Epoch {
			admission.Refused = fmt.Sprintf("the replica runs epoch %d, and the client epoch %d", admission.Epoch, q.After)
		}
		return admission.Refused == "", c.reply(&answer{Admission: &admission})
	}
	if q.Ask != askChain || !q.Current {
		s.work.Charge(party, c.deferred)
	}
	switch q.Ask {
	case askChain, askConfiguration, askRosters, askStoredRosters, askRead:
	default: // the others can depend on earlier requests, which another epoch may have answered
		return false, fmt.Errorf("the request %.80q is not allowed on an idle connection", q.Ask)
	}
	a, err := c.answerTo(context.Background(), q)
	if err != nil {
		a.Error = err.Error()
	}
	err = c.reply(a)
	if c.reader != nil {
		c.reader(in)
		return false, io.EOF
	}
	return false, err
}

// Session asks for a client session in an epoch, or in any if that is 0. If it is admitted, the client sends Hello.
func (c *Conn) Session(ctx context.Context, epoch uint32) (Admission, error) {
	ctx, cancel := context.WithTimeout(ctx, idlePatience)
	defer cancel()
	a, err := c.ask(ctx, &question{Ask: askSession, After: epoch}, smallFrame)
	switch {
	case err != nil:
		return Admission{}, err
	case a.Admission == nil:
		return Admission{}, errNoAnswer
	}
	a.Admission.Refused = printable(a.Admission.Refused)
	return *a.Admission, nil
}

var errInSession = errors.New("the connection has begun another session")

// beginsSession reports whether the connection speaks another protocol after this exchange.
func beginsSession(q *question, a *answer) bool {
	admitted := a.Admission != nil && a.Admission.Refused == ""
	return admitted && (q.Ask == askSession || q.Ask == askRead)
}
