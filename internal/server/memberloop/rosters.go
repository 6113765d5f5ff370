package memberloop

import (
	"context"
	"crypto/ed25519"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
)

// The pause before a request for rosters is repeated. It doubles.
const (
	collectSoon = 50 * time.Millisecond
	collectLate = 10 * time.Minute
)

// Collector exchanges signed rosters with a replica's peers. It outlives epochs, so that a history whose signatures are
// lost is not requested again in each one.
type Collector struct {
	Ledger *succession.Ledger

	finished atomic.Uint32 // see Finished

	// Only repair uses these.
	newest uint32        // the last incomplete epoch when the current series of passes began
	cursor uint32        // the epoch at which a pass continues; 0 between passes
	due    time.Time     // of the next pass
	pause  time.Duration // after that pass
}

// Finished reports whether the replica has asked each peer of an epoch for all that it lacks.
func (c *Collector) Finished(epoch uint32) bool { return epoch <= max(1, c.finished.Load()) }

// Restart makes the next call of Run ask again without delay. It must not overlap with Run.
func (c *Collector) Restart() {
	c.newest = 0
	c.finished.Store(0)
}

// exchange is the work of a Collector in one epoch.
type exchange struct {
	*Collector
	requests *Requests
	running  succession.Roster
	peers    []membership.Peer
}

// Run collects rosters in an epoch until the ledger is complete or ctx ends. Calls must not overlap.
//
// The replica offers its signature to each peer, and the answer has the peer's. Of any two replicas, the one that
// enters the epoch later therefore completes both, and neither has to poll.
func (c *Collector) Run(ctx context.Context, requests *Requests, cluster *config.Cluster, self int) {
	if cluster.Epoch <= 1 {
		return
	}
	x := exchange{c, requests, succession.RosterOf(cluster),
		slices.DeleteFunc(membership.PeersOf(cluster), func(p membership.Peer) bool { return p.ID == self })}
	var offering sync.WaitGroup
	defer offering.Wait()
	offering.Go(func() { x.round(ctx, cluster.Epoch, true) })
	for wait, complete := collectSoon, false; !complete && chans.Sleep(ctx, wait) == nil; wait = time.Until(c.due) {
		complete = x.repair(ctx)
		offering.Wait()
		requests.closeIdle()
		c.finished.Store(cluster.Epoch)
	}
}

// repair makes one pass over the incomplete epochs, newest first, if one is due. It reports whether none are left.
func (x *exchange) repair(ctx context.Context) (complete bool) {
	if newest := x.Ledger.Incomplete(x.running.Epoch); newest != x.newest {
		x.newest, x.cursor, x.pause = newest, newest, collectSoon
	} else if x.cursor == 0 && !time.Now().Before(x.due) {
		x.cursor = newest
	}
	for x.cursor > 1 {
		from := x.round(ctx, x.cursor, false)
		if ctx.Err() != nil {
			return false
		}
		// The pass ends where the peers' history does.
		if x.cursor = x.Ledger.Incomplete(from); x.cursor <= 1 || x.Ledger.Count(0, from) == 0 {
			x.cursor, x.due, x.pause = 0, time.Now().Add(x.pause), min(2*x.pause, collectLate)
		}
	}
	return x.Ledger.Incomplete(x.running.Epoch) <= 1
}

// round asks all peers for the rosters up to an epoch, and returns the first epoch that it has requested. If all is
// set, it tries to reach every peer, because additional signatures let chains skip more epochs.
func (x *exchange) round(ctx context.Context, to uint32, all bool) (from uint32) {
	limited, cancel := context.WithTimeout(ctx, membership.AnswerTime)
	defer cancel()
	var (
		mu     sync.Mutex
		asking sync.WaitGroup
	)
	r, offer := x.Ledger.NewRound(x.running, to), x.Ledger.Range(x.running.Epoch, x.running.Epoch)
	for _, p := range x.peers {
		asking.Go(func() {
			retry(limited, func() bool {
				shown, err := x.requests.storedRosters(limited, p, r.From, r.To, offer)
				mu.Lock()
				defer mu.Unlock()
				if r.Add(p.ID, shown); !all && r.Complete() {
					cancel()
				}
				return err == nil || !all
			})
		})
	}
	asking.Wait()
	return r.From
}

// HandOver offers the signature of a removed replica to the members of the next epoch, which do not know its address.
// It returns when each of them has stored the signature by key, or when ctx ends.
func (c *Collector) HandOver(ctx context.Context, requests *Requests, next *config.Cluster, key ed25519.PublicKey) {
	hasSignature := func(chain succession.Chain) bool { return len(chain) > 0 && chain[0].SignedBy(key) }
	offer := c.Ledger.Range(next.Epoch, next.Epoch)
	if !hasSignature(offer) {
		return
	}
	var offering sync.WaitGroup
	for _, p := range membership.PeersOf(next) {
		offering.Go(func() {
			retry(ctx, func() bool {
				shown, _ := requests.storedRosters(ctx, p, next.Epoch, next.Epoch, offer)
				return hasSignature(shown)
			})
		})
	}
	offering.Wait()
}

func (q *Requests) storedRosters(ctx context.Context, p membership.Peer, from, to uint32, offer succession.Chain) (
	shown succession.Chain, err error) {
	ctx, cancel := context.WithTimeout(ctx, membership.AnswerTime)
	defer cancel()
	err = q.with(ctx, &p, func(c *operator.Conn) (err error) {
		shown, err = c.StoredRosters(ctx, from, to, offer)
		return err
	})
	return shown, err
}

// retry calls try until it returns true or ctx ends.
func retry(ctx context.Context, try func() bool) {
	for pause := collectSoon; !try() && chans.Sleep(ctx, pause) == nil; {
		pause = min(2*pause, collectLate)
	}
}
