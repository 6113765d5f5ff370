package verified

import (
	"context"
	"crypto/ed25519"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/choice"
)

const (
	// updatesAtOnce is how many updates of one queue are under way. Requests gather meanwhile, and share a signature.
	updatesAtOnce = 2
	// maxGather is the longest that writes wait for others although another update could be sent.
	maxGather = 25 * time.Millisecond
	// queueBytes is the most that waits in one queue, each request with queueOverhead.
	queueBytes    = 64 << 20
	queueOverhead = 1 << 10
	// patience is how long the copy may be behind the result of an update.
	patience = 30 * time.Second
	lag      = time.Second
	// tickPatience is how long an empty update is followed up.
	tickPatience = 5 * time.Second
)

var errNotAdmitted = status.Error(codes.PermissionDenied,
	"prime-etcd: this frontend's key may not write; an operator must add it to the cluster's clients")

// way is how a request comes into the order. Each value includes the ones before it.
type way int

const (
	ordinary  way = iota
	urgent        // through f+1 replicas, so that a Byzantine one cannot delay it
	forLeases     // in the queue of leases
)

// call is a request that somebody waits for.
type call struct {
	store.Item
	way     way
	outcome chan store.Outcome // takes the first
	gone    atomic.Bool        // nobody waits any more
}

func (c *call) tell(o store.Outcome) {
	select {
	case c.outcome <- o:
	default:
	}
}

// sender gathers requests into updates. An outcome comes only from the front's own copy, by the request's random
// number. Replicas are asked for no result unless an update is late there.
type sender struct {
	s      *Store
	key    [32]byte
	dialed chan struct{} // closed when client is set
	client *client.Client
	most   atomic.Int64              // the cluster's limits.update_bytes
	fresh  atomic.Pointer[time.Time] // when an update last went to f+1 replicas, and so brought a fresh ordered time
	ticks  singleflight.Group

	mu      sync.Mutex
	calls   map[uint64]*call
	updates map[uint64]context.CancelCauseFunc // that are under way, by the number of their first request
	queues  [2]queue                           // the first is for leases: no other write may let them expire
}

type queue struct {
	calls []*call
	bytes int
	news  chan struct{} // has a token when an update may be due

	inFlight int         // requests that were taken, and whose update has not ended
	target   int         // see sender.release
	expiry   *time.Timer // of target
}

func newSender(s *Store) *sender {
	d := &sender{s: s, key: [32]byte(s.cfg.Key.Public().(ed25519.PublicKey)),
		dialed: make(chan struct{}), calls: map[uint64]*call{}, updates: map[uint64]context.CancelCauseFunc{}}
	d.queues[0].news, d.queues[1].news = make(chan struct{}, 1), make(chan struct{}, 1)
	d.fresh.Store(&time.Time{})
	d.follow(s.cfg.Cluster)
	return d
}

// Stretch scales a limit on the time of ordering with the round trip to the replicas.
func (s *Store) Stretch(limit time.Duration) time.Duration {
	return choice.Stretch(limit, s.sender.roundTrip())
}

func (d *sender) roundTrip() time.Duration {
	if !chans.Closed(d.dialed) {
		return 0
	}
	return d.client.RoundTrip()
}

// follow takes a configuration up.
func (d *sender) follow(c config.Cluster) {
	d.most.Store(int64(c.Limits.UpdateBytes))
}

// room is the largest request that fits into an update.
func (d *sender) room() int { return int(d.most.Load()) - store.UpdateOverhead - store.ItemOverhead }

// waiting is store.Options.Waiting.
func (d *sender) waiting(front [32]byte, id uint64) func(store.Outcome) {
	if front != d.key {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if end := d.updates[id]; end != nil {
		end(errSeen)
	}
	if c := d.calls[id]; c != nil {
		return c.tell
	}
	return nil
}

// submit has a request ordered that fits into an update.
func (d *sender) submit(ctx context.Context, request store.Request, by way) (proto.Message, error) {
	c := &call{Item: store.Item{ID: rand.Uint64(), Request: request}, way: by, outcome: make(chan store.Outcome, 1)}
	if !d.enqueue(c) {
		return nil, etcderrors.ErrTooManyRequests
	}
	defer func() {
		c.gone.Store(true)
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.calls, c.ID)
	}()
	select {
	case o := <-c.outcome:
		return o.Response, o.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-d.s.Done():
		return nil, etcderrors.ErrStopped
	}
}

func (d *sender) enqueue(c *call) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	q := &d.queues[1]
	if c.way >= forLeases {
		q = &d.queues[0]
	}
	if q.bytes+len(c.Request) > queueBytes {
		return false
	}
	d.calls[c.ID], q.calls, q.bytes = c, append(q.calls, c), q.bytes+len(c.Request)+queueOverhead
	if d.due(q) {
		q.signal()
	}
	return true
}

// due reports whether the waiting requests should be sent. The caller holds d.mu.
func (d *sender) due(q *queue) bool {
	full := q.bytes-len(q.calls)*queueOverhead >= d.room()
	return full || q.inFlight == 0 || len(q.calls) >= q.target
}

// release records the end of an update with so many requests. Their callers return one by one, and the first would get
// an update of its own, which costs as much as dozens of puts. So while another update is in flight, the next one waits
// for its share of the current callers, for at most maxGather. Requests for leases do not wait for this.
func (d *sender) release(q *queue, requests int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	callers := q.inFlight + len(q.calls)
	q.inFlight -= requests
	if q == &d.queues[0] {
		return
	}
	q.target = callers / updatesAtOnce
	if q.target > 1 {
		d.gatherFor(q, maxGather)
	}
	if len(q.calls) > 0 {
		q.signal()
	}
}

// gatherFor sets the time after which the requests of a queue stop waiting for others. The caller holds d.mu.
func (d *sender) gatherFor(q *queue, limit time.Duration) {
	if q.expiry != nil {
		q.expiry.Stop()
	}
	q.expiry = time.AfterFunc(limit, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		q.target = 0
		q.signal()
	})
}

func (q *queue) signal() { chans.Wake(q.news) }

// take returns the requests of the next update, if it is due.
func (d *sender) take(q *queue) (calls []*call) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.due(q) {
		return nil
	}
	for room := d.room(); len(q.calls) > 0; {
		c := q.calls[0]
		if len(calls) > 0 && len(c.Request) > room {
			q.signal()
			break
		}
		q.calls[0] = nil
		q.calls, q.bytes = q.calls[1:], q.bytes-len(c.Request)-queueOverhead
		if !c.gone.Load() {
			calls, room = append(calls, c), room-len(c.Request)-store.ItemOverhead
		}
	}
	q.inFlight += len(calls)
	return calls
}

// run sends updates until the copy ends.
func (d *sender) run() {
	if !d.dial() {
		return
	}
	defer d.client.Close()
	var senders sync.WaitGroup
	defer senders.Wait()
	for i := range 2 * updatesAtOnce {
		q := &d.queues[i%2]
		senders.Go(func() {
			for {
				select {
				case <-q.news:
					calls := d.take(q)
					if len(calls) > 0 {
						d.conclude(calls, d.send(calls))
						d.release(q, len(calls))
					}
				case <-d.s.Done():
					return
				}
			}
		})
	}
}

// dial connects, by the newest configuration that the follower knows; false if the copy ends first.
func (d *sender) dial() bool {
	for {
		cluster := d.s.Status().Cluster
		if cluster.Epoch == d.s.cfg.Cluster.Epoch { // ClusterFile may not have its second addresses yet
			cluster = d.s.cfg.Cluster
		}
		cfg := client.FromCluster(cluster, d.s.cfg.Key)
		cfg.SignedReplies, cfg.Quiet = false, true
		cfg.Log = d.s.cfg.Log
		ctx, cancel := context.WithTimeout(d.s.life, 5*time.Second)
		c, err := client.Dial(addressbook.With(ctx, addressbook.Load(d.s.cfg.ClusterFile)), cfg)
		if err == nil {
			cancel()
			_ = c.Renumber(d.s.life) // numbers from the clock may be too low; it fails only when the copy ends
			d.client = c
			close(d.dialed)
			return true
		}
		<-ctx.Done()
		if cancel(); d.s.life.Err() != nil {
			return false
		}
	}
}

// send submits an update, and returns when it was executed.
func (d *sender) send(calls []*call) error {
	items, begun, by := make([]store.Item, len(calls)), time.Now(), ordinary
	for i, c := range calls {
		items[i], by = c.Item, max(by, c.way)
	}
	if by >= urgent {
		d.fresh.Store(&begun)
		return d.order(d.s.life, items, client.Urgent())
	}
	return d.order(d.s.life, items)
}

// errSeen says that the copy has come to an update.
var errSeen = errors.New("the update is in the frontend's copy")

// order submits items until the copy has come to them, or f+1 replicas say what became of them.
func (d *sender) order(ctx context.Context, items []store.Item, how ...client.Option) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	d.mu.Lock()
	d.updates[items[0].ID] = end
	d.mu.Unlock()
	sent := time.Now()
	_, err := d.client.Submit(ctx, store.EncodeUpdate(d.s.clock.stamp(), items), how...)
	d.mu.Lock()
	delete(d.updates, items[0].ID)
	d.mu.Unlock()
	if context.Cause(ctx) == errSeen {
		d.s.clock.executed(sent)
		return errSeen
	}
	return err
}

// conclude tells those that have no outcome from the copy that they will get none. Only an update that was never sent
// is reported as denied, because a Byzantine replica can introduce any other once the key is admitted.
func (d *sender) conclude(calls []*call, err error) {
	outcome := store.Outcome{Err: etcderrors.ErrTimeout}
	switch {
	case err == errSeen:
		return
	case errors.Is(err, client.ErrOutcomeUnknown):
	case errors.Is(err, client.ErrNotAdmitted):
		outcome.Err = errNotAdmitted
	case err == nil, errors.Is(err, client.ErrResultLost):
		time.AfterFunc(lag, func() { d.lost(calls) })
		return
	}
	for _, c := range calls {
		c.tell(outcome)
	}
}

// lost ends calls that were executed and still wait: the copy has gone on after a checkpoint, or another process with
// this key has had their update's number.
func (d *sender) lost(calls []*call) {
	var waiting []*call
	for _, c := range calls {
		if !c.gone.Load() {
			waiting = append(waiting, c)
		}
	}
	if len(waiting) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(d.s.life, patience)
	defer cancel()
	_ = d.s.follower.Barrier(ctx) // with it or without, there is nothing more to wait for
	for _, c := range waiting {
		c.tell(store.Outcome{Err: etcderrors.ErrTimeout})
	}
}

// tick has an empty request ordered by a correct replica, and with it a fresh time. The next one follows if it fails.
func (d *sender) tick(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, d.s.Stretch(tickPatience))
	defer cancel()
	d.fresh.Store(new(time.Now()))
	select {
	case <-d.dialed:
		_ = d.order(ctx, []store.Item{{ID: rand.Uint64()}}, client.Urgent())
	case <-ctx.Done():
	}
}

// freshen is tick for the calls of an update that was void for its time. They share one.
func (d *sender) freshen(ctx context.Context) {
	select {
	case <-d.ticks.DoChan("", func() (any, error) { d.tick(d.s.life); return nil, nil }):
	case <-ctx.Done():
	}
}
