// Package client submits updates to a Prime cluster. It accepts a result when f+1 replicas return the same one, because
// at least one of them is correct. See docs/develop/go.md.
//
// A client is identified by an Ed25519 key. Its updates are numbered, and each number is executed at most once, so the
// client can safely retry when a replica does not respond. A [Client] is safe for concurrent use, but only one Client
// may use a key at a time: two would give different updates the same number.
//
// A client whose key is one of the cluster's readers can also read without ordering; see [Client.Query].
//
// Sequence numbers start at the local clock, in microseconds since 1970, and increase by one for each update, so a
// restarted client continues above its earlier numbers. If its clock is wrong or was set back, the replicas refuse an
// update with [ErrSessionExpired] and report the valid range; submitting the update again then succeeds. A program that
// cannot resubmit calls [Client.Renumber] first. So does a program whose clock can repeat, because the replicas detect
// a reused number only while they store its result, and only if the payloads differ.
package client

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// Client holds a connection to each replica of a cluster. Create one with Dial.
type Client struct {
	cfg  atomic.Pointer[Config] // of the newest epoch that the client has come to
	id   wire.ClientID
	tls  tls.Certificate
	life context.Context // of the links
	news chan struct{}   // a token when a replica says that the cluster has changed

	mu          sync.Mutex
	links       []*link // the home replica first
	removed     bool    // the cluster does not admit the client any more
	numbers     clientwire.Sequence
	gave        bool // a number to a new update
	renumbering renumbering
	following   following
	throttle    throttle
	router      router
	reviewAt    time.Time // of the next review, while updates are pending
	open        map[uint64]*Pending
	queue       queue // the same by number
	bytes       int   // payloads in it
	closed      bool
	room        chan struct{} // if somebody waits: closed when the queue changed
	change      chan struct{} // if Dial waits: a token when a link's state changed
	due         chan struct{} // a token when the queue has become non-empty, or a timer is due before reviewAt

	// turn is held by the first of the calls that wait for the window. The others queue for it, so that the end of an
	// update wakes one goroutine, however many are waiting.
	turn chan struct{}
	// shedding has a token for each update that the throttle is about to fail.
	shedding chan struct{}

	readings readings

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Option modifies how one update is submitted.
type Option func(*Pending)

// Urgent sends the update to f+1 replicas at once, so that a correct replica receives it without a retry timeout.
// The client sends an urgent update even while it sheds load.
func Urgent() Option { return func(p *Pending) { p.urgent = true } }

// Via sends the update to the given replica first, if it is connected, and to another only after Config.Retry.
func Via(replica int) Option { return func(p *Pending) { p.via = replica } }

// Noted is for a program that must avoid duplicates even if it crashes. The client calls note with the update's number
// before it sends anything, so that the program can store it for Resume. If note fails, the update is not submitted.
// Store the number and the update atomically: write a temporary file, sync it, and rename it.
func Noted(note func(number uint64) error) Option { return func(p *Pending) { p.note = note } }

// Dial connects to the replicas, and returns when f+1 are connected. It keeps connecting to the others in the
// background. The context applies only to Dial itself.
func Dial(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.fill(); err != nil {
		return nil, err
	}
	cert, err := clientwire.Certificate(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	life, stop := context.WithCancel(context.Background())
	c := &Client{
		life: life, stop: stop, id: wire.ClientID(cfg.Key.Public().(ed25519.PublicKey)), tls: cert,
		numbers: clientwire.NewSequence(clientwire.Clock(ctx)()),
		open:    map[uint64]*Pending{},
		change:  make(chan struct{}, 1),
		due:     make(chan struct{}, 1),
		news:    make(chan struct{}, 1),
		turn:    make(chan struct{}, 1),

		shedding: make(chan struct{}, maxShedding),
	}
	c.following.finished = make(chan struct{})
	c.cfg.Store(&cfg)
	c.mu.Lock()
	c.link()
	c.mu.Unlock()
	c.running.Go(func() { c.repeat(life) })
	if cfg.Epoch != 0 {
		c.running.Go(func() { c.follow(life) })
	}
	if err := c.connected(ctx); err != nil {
		c.stop() // so that Close does not wait for a search
		c.Close()
		return nil, err
	}
	return c, nil
}

// config is the client's configuration, which does not change but as a whole.
func (c *Client) config() *Config { return c.cfg.Load() }

// link connects to the replicas, the home replica first and the others after it round the group. Connections that are
// up stay. The caller holds c.mu.
func (c *Client) link() {
	cfg, old := c.config(), c.links
	home := int(c.id[0]) % len(cfg.Replicas)
	for i, r := range cfg.Replicas {
		if r.ID == cfg.Home {
			home = i
		}
	}
	c.links = nil
	for i := range cfg.Replicas {
		r := cfg.Replicas[(home+i)%len(cfg.Replicas)]
		at := slices.IndexFunc(old, func(l *link) bool { return l.serves(r, cfg) })
		if at >= 0 {
			c.links = append(c.links, old[at])
			continue
		}
		l, life := newLink(c, r)
		c.links = append(c.links, l)
		c.running.Go(func() { l.run(life) })
	}
	if !slices.EqualFunc(old, c.links, func(a, b *link) bool { return a.replica.Address == b.replica.Address }) {
		c.router = newRouter(cfg)
	}
	for _, l := range old {
		if !slices.Contains(c.links, l) {
			l.gone = true
			l.stop()
		}
	}
}

// all is the links, the home replica first.
func (c *Client) all() []*link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.links
}

// enough is f+1.
func (c *Client) enough() int { return c.config().F + 1 }

// connected waits until f+1 links are up, or so many replicas have turned the client away that they never will be.
func (c *Client) connected(ctx context.Context) error {
	for {
		up, away, denied, why := 0, 0, 0, ""
		links := c.all()
		for _, l := range links {
			s := l.status()
			if s.Connected {
				up++
				continue
			}
			if s.rejected {
				away++
			}
			if s.denied {
				denied++
			}
			if s.Why != "" {
				why += fmt.Sprintf("; r%d: %s", s.ID, s.Why)
			}
		}
		if up >= c.enough() {
			return nil
		}
		var err error
		if len(links)-away >= c.enough() {
			select {
			case <-c.change:
				continue
			case <-ctx.Done():
				err = ctx.Err()
			}
		} else if denied >= c.enough() {
			err = ErrNotAdmitted
		} else {
			err = fmt.Errorf("too many replicas rejected the client")
		}
		if stuck := c.followState().err; stuck != nil && !errors.Is(stuck, succession.ErrCurrent) {
			why += "; " + stuck.Error()
		}
		return fmt.Errorf("client: connected to %d replicas, %d are needed: %w%s", up, c.enough(), err, why)
	}
}

// ID returns the client's public key, which identifies it in the cluster.
func (c *Client) ID() [32]byte { return c.id }

// Replicas returns the state of the connection to each replica, starting with the home replica.
func (c *Client) Replicas() []Status {
	links := c.all()
	all := make([]Status, len(links))
	for i, l := range links {
		all[i] = l.status().Status
	}
	return all
}

// Submit submits an update and waits for its result.
func (c *Client) Submit(ctx context.Context, payload []byte, opts ...Option) (Result, error) {
	p, err := c.SubmitAsync(ctx, payload, opts...)
	if err != nil {
		return Result{}, err
	}
	return p.Result()
}

// SubmitAsync submits an update without waiting for its result. It blocks only while the session window or the client's
// buffer is full, or while 1,024 updates are about to fail with [ErrOverloaded] without being sent. The context
// applies to these waits and to the whole update; if it has no deadline, Config.Timeout does. An error means that
// nothing was sent.
func (c *Client) SubmitAsync(ctx context.Context, payload []byte, opts ...Option) (*Pending, error) {
	return c.submit(ctx, 0, payload, opts)
}

// Resume retries an update whose outcome is unknown. Pass the original number and payload. If the replicas store
// the result of another payload under that number, the update fails with [ErrSessionExpired].
func (c *Client) Resume(ctx context.Context, number uint64, payload []byte, opts ...Option) (*Pending, error) {
	if number == 0 {
		return nil, fmt.Errorf("client: update 0 does not exist")
	}
	c.mu.Lock()
	far := !c.gave && number > c.numbers.Last()+clientwire.Ahead
	c.mu.Unlock()
	if far { // an earlier start may have numbered it by ordered time, which is ahead of the clock
		if err := c.Renumber(ctx); err != nil {
			return nil, err
		}
	}
	return c.submit(ctx, number, payload, opts)
}

func (c *Client) submit(ctx context.Context, number uint64, payload []byte, opts []Option) (*Pending, error) {
	// A resumed update may have been executed before the limit was lowered, which only the replicas know.
	if len(payload) > c.config().UpdateBytes && (number == 0 || len(payload) > clientwire.MaxPayload) {
		return nil, fmt.Errorf("%w: %d bytes; the cluster's limit is %d", ErrOversized, len(payload), c.config().UpdateBytes)
	}
	p := &Pending{c: c, seq: number, again: number != 0, size: len(payload), done: make(chan struct{})}
	for _, o := range opts {
		o(p)
	}
	if _, ok := ctx.Deadline(); !ok {
		p.expires = time.Now().Add(c.config().Timeout)
	}
	if err := c.enter(ctx, p); err != nil {
		return nil, err
	}
	if p.seq == 0 { // it exceeds the throttle
		if err := c.shed(ctx, p); err != nil {
			return nil, err
		}
		return p, nil
	}
	if p.note != nil {
		if err := p.note(p.seq); err != nil {
			err = fmt.Errorf("client: not submitted: cannot record the update's number: %w", err)
			c.resolve(p, err)
			return nil, err
		}
	}
	if err := c.hand(p, payload); err != nil {
		c.resolve(p, err)
		return nil, err
	}
	if ctx.Done() != nil {
		detach := context.AfterFunc(ctx, func() { c.resolve(p, &OutcomeUnknownError{p.seq, ctx.Err()}) })
		c.mu.Lock()
		p.detach = detach
		over := c.open[p.seq] != p
		c.mu.Unlock()
		if over {
			detach()
		}
	}
	return p, nil
}

// hand submits an update that has a number, in the form that the cluster wants.
func (c *Client) hand(p *Pending, payload []byte) error {
	for {
		signed := c.config().SignedUpdates
		deferred := signed && c.batchable(p, payload)
		frame, err := c.frame(p.seq, payload, signed && !deferred)
		if err != nil {
			return err
		}
		c.mu.Lock()
		valid := signed == c.config().SignedUpdates
		if valid && c.open[p.seq] == p { // and was not ended by Close
			p.frame, p.deferred = frame, deferred
			c.ask(p)
		}
		c.mu.Unlock()
		if valid {
			return nil
		}
	}
}

// frame makes the Submit of an update.
func (c *Client) frame(seq uint64, payload []byte, signed bool) ([]byte, error) {
	s := clientwire.Submit{Seq: seq, Payload: payload}
	if signed {
		alone := wire.Batch{{Client: c.id, Seq: seq, Payload: payload}}
		if err := c.sign(alone); err != nil {
			return nil, err
		}
		s.Signed, s.Sig = true, alone[0].Sig
	}
	return clientwire.AppendSubmit(make([]byte, 0, clientwire.MaxSubmitPrefix+clientwire.HeaderSize+len(payload)), &s), nil
}

// resolve ends an update that failed.
func (c *Client) resolve(p *Pending, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var unknown *OutcomeUnknownError
	if errors.As(err, &unknown) && p.differ(c.config().F) {
		unknown.Cause = fmt.Errorf("%w (%w)", ErrResultsDiffer, unknown.Cause)
	}
	c.end(p, Result{}, err)
}

// end gives an update its outcome, unless it has one.
func (c *Client) end(p *Pending, r Result, err error) {
	if c.open[p.seq] != p {
		return
	}
	c.throttleEnd(p)
	c.learn(p, err)
	delete(c.open, p.seq)
	c.queue.remove(p)
	c.bytes -= p.size
	p.result, p.err, p.frame = r, err, nil
	if p.detach != nil {
		p.detach()
	}
	close(p.done)
	if c.room != nil {
		close(c.room)
		c.room = nil
	}
}

// Close closes all connections, fails pending updates with [ErrOutcomeUnknown], and waits for the client's goroutines.
// If the replicas have reported a later epoch, it waits up to 2 s to save that in Config.ClusterFile.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	for c.queue.first != nil {
		p := c.queue.first
		c.end(p, Result{}, &OutcomeUnknownError{p.seq, ErrClosed})
	}
	if c.room != nil {
		close(c.room)
		c.room = nil
	}
	c.mu.Unlock()
	c.finishSaving()
	c.stop()
	c.running.Wait()
	return nil
}

// signal puts a token into a channel that has room for one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// reply counts a replica's reply. The result is copied only if it is the one that makes f+1.
func (c *Client) reply(from *link, r *clientwire.Reply, digest [32]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.open[r.Seq]
	if p == nil || from.gone {
		return
	}
	cfg := c.config()
	if cfg.ahead(r) {
		p.early = true
		return
	}
	v := p.count(from.id, digest)
	if v != nil && cfg.Receipts {
		v.keep(from.id, &r.Proof)
	}
	if v == nil || v.count < c.enough() {
		if silent := len(c.links) - p.voted.Len(); p.most()+silent < c.enough() { // whatever they will say
			c.disbelieve(p)
		} else {
			c.settle(p)
		}
		return
	}
	result := Result{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index, Seq: r.Seq, Value: bytes.Clone(r.Result)}
	if cfg.Receipts {
		result.Signed = &Signed{Cluster: cfg.Cluster, Client: c.id, Signatures: v.signatures, Configuration: cfg.source}
	}
	c.end(p, result, nil)
}

// disbelieve ends an update for which correct replicas gave different results, and tells the replicas that did. The caller holds c.mu.
func (c *Client) disbelieve(p *Pending) {
	for _, l := range c.links {
		if p.voted.Has(l.id) {
			l.send(clientwire.AppendPing(nil, clientwire.KindPing, clientwire.Differs|p.seq))
		}
	}
	c.end(p, Result{}, &OutcomeUnknownError{p.seq, ErrResultsDiffer})
}

// wants reports whether a reply of this replica would count.
func (c *Client) wants(from *link, seq uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.open[seq]
	return p != nil && !p.voted.Has(from.id)
}
