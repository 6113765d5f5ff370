package operator

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/quota"
	"github.com/primebft/prime/internal/sys/textfile"
)

// questionRate is how many questions a second of one connection are answered.
const questionRate = 50

// Costs of questions, in units of one byte of JSON that is read or written. See docs/internals/limits.md.
const (
	workRate  = 16 << 20 // a second, shared by package quota
	workBurst = 4 << 20
	baseCost  = 16 << 10 // of every question
	// A question pays for one verification for each signatureBytes of its size, up to maxSignatures: those of all
	// replicas and all operators.
	signatureCost  = 4 << 10
	signatureBytes = 80
	maxSignatures  = 128
	// listedKeyCost is charged for each client and reader in the configuration, for questions that may hash it.
	listedKeyCost = 256
	encodeCost    = 4 // for each byte of a configuration
)

// cost is what a question of size bytes is charged before it is read.
func cost(size int) int {
	return baseCost + size + signatureCost*min(size/signatureBytes, maxSignatures)
}

// Server has the limits that all connections to one replica share.
type Server struct {
	work       *quota.Limiter
	large      largeSlots
	configCost int
	cluster    config.Cluster

	descriptions descriptions
}

// NewServer returns the server of a replica in one epoch.
func NewServer(cluster config.Cluster) *Server {
	return &Server{work: quota.New(workRate, workBurst), cluster: cluster,
		configCost: listedKeyCost * (len(cluster.Clients) + len(cluster.Readers))}
}

// Charged returns the sum of all costs that were charged.
func (s *Server) Charged() int64 { return s.work.Charged() }

// conversation is one connection on which questions are answered.
type conversation struct {
	server *Server
	party  quota.Party
	gone   <-chan struct{} // closed when this side has closed the connection
	conn   net.Conn
	in     *bufio.Reader
	member Member
	next   chan error // nil when the first byte of the next question is here, or why there will be none
	slot   *slot      // for a large frame; nil if it holds none
	// challenge is what a replica has to sign that wants to be renewed; nil: none was asked for.
	challenge *[32]byte
	reader    func(*bufio.Reader) // takes the connection over after this answer; nil: nobody does
	offered   reconfig.Challenge  // for the acceptance of a forced reconfiguration
	prepared  func()              // ends the last call of Preparer.Prepare; may be nil
	deferred  int                 // the part of a request's cost that read does not charge
}

// Serve is Server.Serve for a connection that shares its limits with no other.
func Serve(conn net.Conn, m Member) error {
	return NewServer(config.Cluster{}).Serve(conn, m, quota.Party{}, nil)
}

// Serve answers the questions on a connection, whose TLS handshake is done, until the other side ends it or breaks a
// rule. It charges them to party, and closes the connection. If the caller closes the connection, it must close gone.
func (s *Server) Serve(conn net.Conn, m Member, party quota.Party, gone <-chan struct{}) error {
	defer conn.Close()
	c := &conversation{server: s, party: party, gone: gone, conn: conn, in: bufio.NewReader(conn), member: m,
		next: make(chan error, 1)}
	defer c.unprepare()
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
	q, err := c.read()
	if err != nil {
		c.releaseSlot()
		_ = c.reply(&answer{Error: err.Error()}) // the peer may have disconnected
		c.next <- err
		return
	}
	if conn, ok := c.conn.(interface{ SetActive(bool) }); ok { // see gateway.RequestConn
		conn.SetActive(true)
		defer conn.SetActive(false)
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
	if c.reply(a) != nil {
		c.conn.Close() // which ends await
	}
	if a.then != nil {
		a.then()
	}
}

// reply charges for an answer and sends it.
func (c *conversation) reply(a *answer) error {
	defer c.releaseSlot()
	a.Version, a.Error = version, a.Error[:min(len(a.Error), maxText)] // an error may quote the question
	frame, err := encode(a)
	if err != nil {
		return err
	}
	c.server.work.Charge(c.party, len(frame))
	c.server.large.transferring(c.slot, len(frame))
	return send(c.conn, frame)
}

func (c *conversation) read() (*question, error) {
	if err := c.conn.SetReadDeadline(time.Now().Add(frameTime)); err != nil {
		return nil, err
	}
	size, err := readSize(c.in)
	if err != nil {
		return nil, err
	}
	if !c.server.work.Wait(c.gone, c.party, cost(size)-c.deferred) {
		return nil, net.ErrClosed
	}
	if err = c.acquireSlot(size); err != nil {
		return nil, err
	}
	if err = c.conn.SetReadDeadline(time.Now().Add(frameTime)); err != nil {
		return nil, err
	}
	text := make([]byte, size)
	c.server.large.transferring(c.slot, size)
	if _, err = io.ReadFull(c.in, text); err != nil {
		return nil, err
	}
	c.server.large.transferring(c.slot, 0)
	var q question
	if err = textfile.LenientJSON(text, &q); err != nil {
		return nil, fmt.Errorf("malformed request: %w", err)
	}
	return &q, nil
}

// acquireSlot waits for a slot if a frame of this size needs one.
func (c *conversation) acquireSlot(size int) error {
	if size <= smallFrame || c.slot != nil {
		return nil
	}
	if c.slot = c.server.large.acquire(c.gone, c.party, c.conn); c.slot == nil {
		return net.ErrClosed
	}
	return nil
}

func (c *conversation) releaseSlot() {
	if c.slot != nil {
		c.server.large.release(c.slot)
		c.slot = nil
	}
}

func (c *conversation) answerTo(ctx context.Context, q *question) (a *answer, err error) {
	a = &answer{}
	if q.Ask == askVote || q.Ask == askRenew || q.Ask == askSeal || q.Ask == askSurvive || q.Ask == askCheckpoint {
		c.server.work.Charge(c.party, c.server.configCost)
	}
	switch q.Ask {
	case askState:
		s := c.member.State()
		a.State = &s
	case askVote:
		var v reconfig.Vote
		v, err = vote(q.Change, c.member)
		a.Replica, a.Signature = v.Replica, v.Signature[:]
	case askPrepare:
		err = c.prepare(ctx, q, a)
	case askMigration:
		err = c.tryMigration(q, a)
	case askDecide:
		a.Ordinal, err = c.member.Decide(ctx, q.Decision)
	case askChain:
		if q.Current {
			return a, c.showCurrent(q.After, a)
		}
		err = c.showNext(q.After, a)
	case askConfiguration:
		err = c.showConfiguration(q.After, a)
	case askRosters, askStoredRosters:
		err = c.showRosters(q, a)
	case askRead:
		err = c.admit(q, a)
	case askCheckpoint:
		err = c.requestCheckpoint(a)
	case askOffer, askAccept, askComplete:
		err = c.submission(q, a)
	case askFind:
		if q.Digest == nil {
			return a, errors.New("the request lacks the digest of a change")
		}
		err = c.showFound(*q.Digest, a)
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
			err = fmt.Errorf("this replica's version does not support the request %.80q: upgrade it", q.Ask)
		}
	}
	return a, err
}

// show puts a change into an answer, if there is one.
func (c *conversation) show(d *reconfig.Document, a *answer) error {
	if d == nil {
		return nil
	}
	if err := c.acquireSlot(d.Size()); err != nil {
		return err
	}
	a.Change, a.Completion = d.Encode(), d.Completion()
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

// key returns the key that the peer has proved, or zero on a connection without TLS.
func (c *conversation) key() (key [32]byte) {
	if conn, ok := c.conn.(interface{ ConnectionState() tls.ConnectionState }); ok {
		key, _ = clientwire.PeerKey(conn.ConnectionState()) // the handshake has checked it
	}
	return key
}
