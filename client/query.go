package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Errors of Query. Test for them with errors.Is.
var (
	// ErrNoQuery means that the application does not recognize the payload as a query. Nothing was executed.
	ErrNoQuery = errkind.NoQuery.New("client: the application does not accept the payload as a query; check the payload")
	// ErrQueryFailed means that the application panicked in the query. Do not submit the payload as an update, because
	// a panic in Deliver stops every replica.
	ErrQueryFailed = errkind.QueryFailed.New(
		"client: the query failed: the application panicked; fix the payload or the application, whose log has the stack")
	// ErrQueriesUnsupported means that too few replicas answer queries: their application is not an app.Querier,
	// or Config.Replicas is incomplete. The error names the cause.
	ErrQueriesUnsupported = errkind.QueriesUnsupported.New("client: the cluster does not support queries")
	// ErrNotReader means that the key is neither one of the cluster's readers, nor a client of an app.CallerQuerier.
	ErrNotReader = errkind.NotReader.New(
		"client: the key may not read: ask an operator to add it to the cluster's readers")
	// ErrAnswerTooLarge means that the application's answer exceeds 1 MiB.
	ErrAnswerTooLarge = errors.New("client: the answer to the query is too large to be sent")
	// ErrAnswersDiffer accompanies the context's error if no f+1 answers were equal. Either the data changes constantly
	// and the query could be neither aligned nor ordered in time, or the application is not deterministic.
	ErrAnswersDiffer = errors.New("client: the answers to the query did not converge")
)

// Why a reading ends that Query goes on after.
var (
	errChanged = errors.New("the cluster has changed")
	errUnequal = errors.New("the answers do not converge")
)

// Answer is the response to a query on which f+1 replicas agree.
type Answer struct {
	Epoch   uint32 // epoch of the replicas that answered
	Ordinal uint64 // the answer reflects the state after this ordinal or a later one
	Ordered bool   // the query was submitted as an update, and executed in the next ordinal
	Value   []byte // the application's answer
}

// Query reads from an app.Querier without ordering anything. The read is linearizable. It takes one or two round trips
// to a quorum of 2f+k+1 replicas. The key must be one of the cluster's readers, or a client if the application is an
// app.CallerQuerier. Answers are authenticated by their connection, regardless of Config.SignedReplies.
//
// Concurrent writes can keep the replicas' answers from matching. If the application is an app.Viewer, Query then asks
// again as of a common ordinal, so a slow query runs twice. Otherwise it submits the payload as an update, and can fail
// like Submit; with a read-only key, it retries instead. It returns [ErrAnswersDiffer] if no answers match in time.
//
// While the replicas are too busy for earlier queries, a new one waits for those, as long as they keep getting answers.
//
// If the context has no deadline, Config.Timeout applies. The error is [ErrNoQuery], [ErrQueryFailed],
// [ErrQueriesUnsupported], [ErrNotReader], [ErrOversized], [ErrAnswerTooLarge], [ErrGivenUp], [ErrClosed], or the
// context's error with each replica's last response, if the query was sent. Retrying is always safe.
func (c *Client) Query(ctx context.Context, payload []byte) (Answer, error) {
	return c.query(ctx, question{payload: payload})
}

// QueryAfter is like [Client.Query], but waits until the cluster has executed an ordinal after the given one. To watch
// for changes, pass the Ordinal of the previous answer. Any ordinal ends the wait, so the answer may be unchanged, and
// it may cover several ordinals: to miss no event, keep a cursor in the payload.
//
// In an idle cluster, the error is the context's, or [context.DeadlineExceeded] after Config.Timeout; call it again.
// A reset or a forced reconfiguration reuses ordinals, so follow a timeout with Query to get the current one.
// A waiting query counts against the 2 MiB that a replica holds per key, with its payload and 1 KiB. Further ones wait
// in the client, and can be a second late if other processes with the key use all of that space.
func (c *Client) QueryAfter(ctx context.Context, ordinal uint64, payload []byte) (Answer, error) {
	return c.query(ctx, question{payload, max(ordinal, ordinal+1)}) // no cluster reaches the largest ordinal
}

func (c *Client) query(ctx context.Context, q question) (Answer, error) {
	if err := c.checkSize(ctx, len(q.payload)); err != nil {
		return Answer{}, err
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.callTimeout())
		defer cancel()
	}
	if err := c.readings.awaitDeferred(ctx, c.retryInterval()); err != nil {
		return Answer{}, fmt.Errorf("client: the replicas are too busy with this client's earlier queries: %w", err)
	}
	order := c.orderPromptly
	for mayOrder := true; ; {
		a, err := c.readAnyEpoch(ctx, q, mayOrder)
		if !errors.Is(err, errUnequal) {
			return a, err
		}
		switch a, err := order(ctx, q); {
		case errors.Is(err, ErrNotAdmitted):
			mayOrder = false
		case a.Ordered && string(a.Value) == app.QueryFailed: // only a read can tell a failure from this text
			mayOrder = false
		case errors.Is(err, ErrOverloaded):
			order = c.orderWhileReading
		case !errors.Is(err, ErrSessionExpired): // that passes
			return a, err
		}
	}
}

// orderPromptly submits a query as an update, unless the cluster is overloaded.
func (c *Client) orderPromptly(ctx context.Context, q question) (Answer, error) {
	return orderedAnswer(c.Submit(ctx, q.payload, FailFast()))
}

// orderWhileReading submits a query as an update that waits for its turn. Meanwhile it keeps reading, because the
// answers may become equal before an overload ends.
func (c *Client) orderWhileReading(ctx context.Context, q question) (Answer, error) {
	both, cancel := context.WithCancel(ctx)
	defer cancel()
	var read Answer
	var readErr error
	var reader sync.WaitGroup
	reader.Go(func() {
		defer cancel()
		read, readErr = c.readAnyEpoch(both, q, false)
	})
	ordered, err := orderedAnswer(c.Submit(both, q.payload))
	cancel()
	reader.Wait()
	if err != nil && (ctx.Err() != nil || !errors.Is(readErr, context.Canceled)) {
		return read, readErr
	}
	return ordered, err
}

func orderedAnswer(r Result, err error) (Answer, error) {
	if err != nil {
		return Answer{}, err
	}
	// The answer lacks the later updates of its own ordinal, so QueryAfter must not skip that one.
	return Answer{Epoch: r.Epoch, Ordinal: r.Ordinal - 1, Ordered: true, Value: r.Value}, nil
}

// readAnyEpoch is like read, and starts again in each new epoch, and after a barrier below the floor.
func (c *Client) readAnyEpoch(ctx context.Context, q question, mayOrder bool) (Answer, error) {
	for {
		if a, err := c.read(ctx, q, mayOrder); !errors.Is(err, errChanged) {
			return a, err
		}
	}
}

// read asks the replicas of one epoch until their answers can be believed.
func (c *Client) read(ctx context.Context, q question, mayOrder bool) (Answer, error) {
	c.mu.Lock()
	cfg, links, before := c.config(), c.links, c.floor
	c.mu.Unlock()
	r, err := newReading(cfg, links, q, mayOrder, c.retryInterval())
	if err != nil {
		return Answer{}, err
	}
	r.floor, r.roundTrip = before.forRead(r.epoch), c.RoundTrip()
	c.readings.add(r)
	defer c.readings.remove(r)
	timer := time.NewTimer(r.retry)
	defer timer.Stop()
	for {
		known := c.watchFloor()
		switch {
		case c.life.Err() != nil:
			return Answer{}, ErrClosed
		case known.err != nil:
			return Answer{}, known.err
		case ctx.Err() != nil:
			return Answer{}, r.givenUp(ctx.Err())
		case c.config() != cfg || running(cfg, links) != r.epoch:
			return Answer{}, errChanged
		}
		wasDeferred := r.deferred
		r.reached = known.forRead(r.epoch).ordinal
		a, due, err := r.look(time.Now())
		c.readings.noteDeferred(wasDeferred, r.deferred, true)
		if below, ok := errors.AsType[belowFloor](err); ok {
			c.checkRollback(ctx, r, below.barrier)
			return Answer{}, errChanged
		}
		if due.IsZero() {
			c.noteAnswer(r, a, err)
			return a, err
		}
		timer.Reset(time.Until(due))
		if !r.displaced {
			known.raised = nil
		}
		select {
		case <-known.raised:
		case <-r.wake:
		case <-timer.C:
		case <-ctx.Done():
		case <-c.life.Done():
		}
	}
}

// noteAnswer records the end of a reading, if it has an answer.
func (c *Client) noteAnswer(r *reading, a Answer, err error) {
	if err != nil {
		return
	}
	r.answered = true
	c.mu.Lock()
	defer c.mu.Unlock()
	c.floor.raise(a.Epoch, a.Ordinal)
}

// running is the epoch whose answers count: the client's. For one that has none it is the latest that f+1 replicas have
// said to have come to.
func running(cfg *Config, links []*link) uint32 {
	if cfg.Epoch != 0 {
		return cfg.Epoch
	}
	epochs := make([]uint32, len(links))
	for i, l := range links {
		l.mu.Lock()
		epochs[i] = l.epoch
		l.mu.Unlock()
	}
	slices.Sort(epochs)
	return epochs[len(epochs)-1-cfg.F]
}

// wholeGroup is the group that the client's replicas make if they are all. Replicas that say otherwise are not asked:
// the marks of a part of a group prove nothing.
func wholeGroup(cfg *Config) (group.Group, error) {
	for k := 0; ; k++ {
		g, err := group.New(cfg.F, k)
		if err != nil || g.N() > len(cfg.Replicas) {
			break
		}
		if g.N() == len(cfg.Replicas) && !slices.ContainsFunc(cfg.Replicas, func(r Replica) bool { return r.ID > g.N() }) {
			return g, nil
		}
	}
	return group.Group{}, fmt.Errorf("%w: the client has %d replicas with f = %d, and needs all of them",
		ErrQueriesUnsupported, len(cfg.Replicas), cfg.F)
}

// readings are the queries under way, by number.
type readings struct {
	mu   sync.Mutex
	last uint64
	open map[uint64]*reading

	deferred int           // how many of them the replicas have deferred
	resumed  chan struct{} // closed when that falls to zero; nil while it is zero
	progress time.Time     // when one of them was last served, or their number rose from zero
}

// awaitDeferred holds a new query back while earlier ones are deferred. A repeated query joins the end of the replicas'
// queues, so new ones could otherwise overtake it until its deadline.
//
// The wait ends if no deferred query has been served for the given time, or for a quarter of the time until the
// context's deadline, because the replicas may lack space only for its large answer. The error is the context's.
func (rs *readings) awaitDeferred(ctx context.Context, patience time.Duration) error {
	deadline, _ := ctx.Deadline()
	patience = min(patience, time.Until(deadline)/4)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for resumed := rs.resumed; resumed != nil && rs.resumed == resumed && time.Since(rs.progress) < patience; {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		stuck := time.After(patience - time.Since(rs.progress))
		rs.mu.Unlock()
		select {
		case <-resumed:
		case <-stuck:
		case <-ctx.Done():
		}
		rs.mu.Lock()
	}
	return nil
}

// noteDeferred records a change of reading.deferred. A query that ends without being served is no progress, or a series
// of unanswerable ones would hold all others back.
func (rs *readings) noteDeferred(was, is, served bool) {
	if was == is {
		return
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if !is && served || rs.deferred == 0 {
		rs.progress = time.Now()
	}
	if is {
		rs.deferred++
	} else {
		rs.deferred--
	}
	if rs.deferred == 0 {
		close(rs.resumed)
		rs.resumed = nil
	} else if rs.resumed == nil {
		rs.resumed = make(chan struct{})
	}
}

// add gives a reading a number that no other has had: an answer with it is to a Query that left after now.
func (rs *readings) add(r *reading) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.open == nil {
		rs.open = map[uint64]*reading{}
	}
	rs.last++
	r.query.Number, rs.open[rs.last] = rs.last, r
}

func (rs *readings) remove(r *reading) {
	rs.noteDeferred(r.deferred, false, r.answered)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	delete(rs.open, r.query.Number)
}

// stir has all look at the links again.
func (rs *readings) stir() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.open {
		signal(r.wake)
	}
}

// answer counts the body of an Answer.
func (rs *readings) answer(from *link, body []byte) error {
	a, err := clientwire.ParseAnswer(body)
	if err != nil {
		return err
	}
	rs.mu.Lock()
	r := rs.open[a.Number]
	rs.mu.Unlock()
	if r != nil {
		r.hear(from, &a)
	}
	return nil
}
