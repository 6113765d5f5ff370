package operator

import (
	"bufio"
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/textfile"
)

const (
	dialTime = 10 * time.Second // from the first packet to the end of the handshake
	// maxChain is how many bytes of changes Chain takes of one replica.
	maxChain = 64 << 20
	maxText  = 2000 // bytes of a replica's message to people
)

// Conn asks one replica. It may be used by several goroutines, which wait for each other. After an error that is not
// an answer, or when it was not used for a minute, it is of no use any more.
type Conn struct {
	turn  chan struct{} // has a token while a request has no answer
	conn  net.Conn
	raw   net.Conn // below TLS: closing it does not block
	in    *bufio.Reader
	state atomic.Int32

	// For Pool.
	address string // that was dialed
	lender  *Conn  // unless nil, it makes all requests
}

func newConn(conn, raw net.Conn, in *bufio.Reader, address string) *Conn {
	return &Conn{turn: make(chan struct{}, 1), conn: conn, raw: raw, in: in, address: address}
}

// The states of a Conn.
const (
	connIdle      int32 = iota // it can be asked
	connInSession              // it speaks the client or the reader protocol
	connBroken
)

// Dial connects to a replica's address for clients, and demands that it has the replica's key. own proves who asks; any
// Ed25519 key will do. If the context has an address book, Dial also tries its address for the replica.
func Dial(ctx context.Context, address string, replica ed25519.PublicKey, own crypto.Signer) (*Conn, error) {
	return (&Address{Clients: address, PublicKey: replica}).Dial(ctx, own)
}

// Dial connects to a replica by whichever of its ports is the first to answer. own is as for the function Dial.
func (r *Address) Dial(ctx context.Context, own crypto.Signer) (*Conn, error) {
	cert, err := clientwire.Certificate(own)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	cfg := clientwire.ClientTLS(cert, r.PublicKey)
	book := addressbook.From(ctx)
	if r.anybody {
		cfg.VerifyConnection, book = nil, nil
	}
	cfg.NextProtos = []string{clientwire.OperatorALPN}
	return addressbook.Dial(ctx, book, r.PublicKey, r.Clients,
		func(ctx context.Context, clients string) (*Conn, error) {
			at := *r
			at.Clients = clients
			conn, err := at.reach(ctx, cfg)
			if err != nil {
				return nil, err
			}
			return newConn(conn, conn.NetConn(), bufio.NewReader(conn), clients), nil
		}, func(c *Conn) { c.raw.Close() })
}

// Close ends the connection.
func (c *Conn) Close() error {
	c.state.Store(connBroken)
	return c.conn.Close()
}

// Broken reports whether the connection is closed, or a request has failed in a way that makes it unusable.
func (c *Conn) Broken() bool { return c.state.Load() == connBroken }

// State asks where the replica is.
func (c *Conn) State(ctx context.Context) (State, error) {
	a, err := c.ask(ctx, &question{Ask: askState}, smallFrame)
	if err != nil {
		return State{}, err
	}
	if a.State == nil {
		return State{}, errNoAnswer
	}
	a.State.Version, a.State.Doing = printable(a.State.Version), printable(a.State.Doing)
	return *a.State, nil
}

// Vote shows the replica a change and asks for its vote. Whether that is one, reconfig.Vote.Check says.
func (c *Conn) Vote(ctx context.Context, d *reconfig.Document) (reconfig.Vote, error) {
	return c.vote(ctx, &question{Ask: askVote, Change: d.Encode()})
}

func (c *Conn) vote(ctx context.Context, q *question) (reconfig.Vote, error) {
	a, err := c.ask(ctx, q, smallFrame)
	if err != nil {
		return reconfig.Vote{}, err
	}
	if len(a.Signature) != ed25519.SignatureSize {
		return reconfig.Vote{}, errNoAnswer
	}
	return reconfig.Vote{Replica: a.Replica, Signature: [64]byte(a.Signature)}, nil
}

// Decide asks the replica to submit a decision, and returns the ordinal that it got.
func (c *Conn) Decide(ctx context.Context, decision []byte) (ordinal uint64, err error) {
	a, err := c.ask(ctx, &question{Ask: askDecide, Decision: decision}, smallFrame)
	if err != nil {
		return 0, err
	}
	return a.Ordinal, nil
}

// Chain asks for the changes that began epochs after this one, ascending. Whether they are right, reconfig.Follow says.
// If there are very many, the rest comes when asked for after the last of these.
func (c *Conn) Chain(ctx context.Context, after uint32) ([]*reconfig.Document, error) {
	return c.chain(ctx, after, maxChain)
}

// Parser has the results of reconfig.ParseDocument, which it may take from a cache.
type Parser func(text []byte) (*reconfig.Document, error)

// ChainWith is Chain with the caller's parser, whose error ends the transfer.
func (c *Conn) ChainWith(ctx context.Context, after uint32, parse Parser) ([]*reconfig.Document, error) {
	return c.readChain(ctx, after, maxChain, parse)
}

// Next is like Chain, but returns at most the first reconfiguration.
func (c *Conn) Next(ctx context.Context, after uint32) ([]*reconfig.Document, error) {
	return c.chain(ctx, after, 1)
}

// chain is Chain for another limit than maxChain.
func (c *Conn) chain(ctx context.Context, after uint32, most int) ([]*reconfig.Document, error) {
	return c.readChain(ctx, after, most, reconfig.ParseDocument)
}

func (c *Conn) readChain(ctx context.Context, after uint32, most int, parse Parser) (chain []*reconfig.Document,
	err error) {
	for size := 0; size < most; {
		a, err := c.ask(ctx, &question{Ask: askChain, After: after}, maxFrame)
		if err != nil {
			return nil, err
		}
		if len(a.Change) == 0 {
			break
		}
		d, err := parse(a.Change)
		if err != nil {
			return nil, err
		}
		if d.Change.Epoch <= after {
			return nil, fmt.Errorf("the replica returned epoch %d, but an epoch after %d was requested", d.Change.Epoch, after)
		}
		after = d.Change.Epoch
		size += len(a.Change)
		chain = append(chain, d.WithCompletion(a.Completion))
	}
	return chain, nil
}

// Find asks for the change with this digest; nil if the replica does not know it.
func (c *Conn) Find(ctx context.Context, change [32]byte) (*reconfig.Document, error) {
	digest := Digest(change)
	a, err := c.ask(ctx, &question{Ask: askFind, Digest: &digest}, maxFrame)
	if err != nil || len(a.Change) == 0 {
		return nil, err
	}
	d, err := reconfig.ParseDocument(a.Change)
	if err == nil && d.Digest() != change {
		return nil, errNoAnswer
	}
	return d, err
}

var errNoAnswer = errors.New("the replica's response lacks the requested data")

// ask sends a question and reads the answer, of at most so many bytes.
func (c *Conn) ask(ctx context.Context, q *question, limit int) (*answer, error) {
	select {
	case cmp.Or(c.lender, c).turn <- struct{}{}:
	case <-ctx.Done():
		return nil, contextError(ctx)
	}
	if c.lender != nil {
		return c.lender.askDetached(ctx, q, limit)
	}
	return c.askInTurn(ctx, q, limit)
}

// askInTurn is ask for a caller that has taken the turn, and ends that.
func (c *Conn) askInTurn(ctx context.Context, q *question, limit int) (*answer, error) {
	defer func() { <-c.turn }()
	if c.state.Load() == connInSession {
		return nil, errInSession
	}
	stop := context.AfterFunc(ctx, func() { c.raw.Close() })
	defer stop()
	q.Version = version
	a, err := c.exchange(ctx, q, limit)
	switch {
	case err != nil:
		c.state.Store(connBroken)
		c.raw.Close()
		if ctx.Err() != nil {
			return nil, contextError(ctx)
		}
		return nil, err
	case a.Unknown:
		return nil, ErrOlder
	case a.Later:
		return nil, later(printable(a.Error))
	case a.Error != "":
		return nil, errors.New(printable(a.Error))
	case beginsSession(q, a):
		c.state.CompareAndSwap(connIdle, connInSession)
	}
	return a, nil
}

func (c *Conn) exchange(ctx context.Context, q *question, limit int) (*answer, error) {
	if err := write(c.conn, q); err != nil {
		return nil, err
	}
	if err := c.conn.SetReadDeadline(time.Now().Add(idleTime)); err != nil {
		return nil, err
	}
	size, err := readSize(c.in)
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, fmt.Errorf("the replica's response has %d bytes: the limit is %d", size, limit)
	}
	text := make([]byte, size)
	if err = readAnswer(ctx, c.in, text); err != nil {
		return nil, err
	}
	var a answer
	if err = textfile.LenientJSON(text, &a); err != nil {
		return nil, fmt.Errorf("cannot parse the replica's response: %s", printable(err.Error()))
	}
	return &a, nil
}

// printable is a replica's text, fit for a terminal.
func printable(text string) string {
	return figures.Printable(text[:min(len(text), maxText)])
}
