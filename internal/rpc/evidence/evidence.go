// Package evidence fetches the rosters and reconfigurations that let an offline verifier follow a cluster from an
// earlier epoch. Receipts and backups carry them.
package evidence

import (
	"context"
	"crypto"
	"errors"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/choice"
)

// Replicas exchange the signatures of a roster just after entering its epoch. Fetch asks again after pauses that double
// from firstPause to lastPause.
const (
	firstPause = 50 * time.Millisecond
	lastPause  = 800 * time.Millisecond
)

// Result is the history on which more than f replicas agree.
type Result struct {
	succession.Evidence
	// RostersFrom and ChangesFrom are the first epochs from which the rosters and the changes continue without a gap.
	RostersFrom, ChangesFrom uint32
}

// ErrOldVerifiers is the warning for a history that is complete only for verifiers that know rosters.
var ErrOldVerifiers = errors.New("signed rosters replace them, so a verifier that trusts an earlier epoch needs " +
	"release 1.6.0 or later")

// From returns the first epoch from which the rosters or the changes continue without a gap.
func (r Result) From() uint32 { return min(r.RostersFrom, r.ChangesFrom) }

// FailsOldVerifiers reports whether releases that know no rosters can read c, but cannot reach it from an epoch.
func (r Result) FailsOldVerifiers(c *config.Cluster, since uint32) bool {
	return r.ChangesFrom > since && !feature.ProvenMembers.In(c.Rules)
}

// fetch is the state of one call of Fetch.
type fetch struct {
	running succession.Roster
	after   uint32
	done    context.CancelFunc
	parser  parser
	ledger  succession.Ledger

	mu      sync.Mutex
	rounds  map[uint32]*succession.Round // by their last epoch
	changes tally
}

// Fetch asks the replicas of c for the rosters that lead to it, and for the changes after an epoch. Any key may ask. It
// returns when it has both, when all replicas have responded or failed, shortly after a quorum has responded, or when
// ctx ends. It contacts no replica in the first epoch.
func Fetch(ctx context.Context, c *config.Cluster, after uint32, key crypto.Signer) (r Result) {
	if c.Epoch <= 1 {
		return Result{RostersFrom: 1, ChangesFrom: 1}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := &fetch{running: succession.RosterOf(c), after: after, done: cancel, rounds: map[uint32]*succession.Round{}}
	f.changes = tally{running: f.running, after: after, epochs: map[uint32][]*variant{}}
	f.parser.parsed = map[[32]byte]func() (*reconfig.Document, error){}
	quorum := choice.AtLeast(len(c.Replicas)-c.F-c.K, func(responded bool) bool { return responded })
	choice.All(ctx, operator.Names(c.Replicas), quorum, func(ctx context.Context, i int) bool {
		conn, err := operator.Dial(ctx, c.Replicas[i].ClientAddress, c.Replicas[i].PublicKey, key)
		if err != nil {
			return false
		}
		defer conn.Close()
		return f.ask(ctx, conn, c.Replicas[i].ID)
	})
	r.Rosters, r.RostersFrom = f.ledger.Covering(c.Epoch)
	r.Changes, r.ChangesFrom = f.changes.agreed()
	return r
}

// ask takes the answers of one replica, and reports whether it has responded.
func (f *fetch) ask(ctx context.Context, conn *operator.Conn, id int) (responded bool) {
	epoch := f.running.Epoch
	count, err := f.askRosters(ctx, conn, id, epoch)
	responded = err == nil || errors.Is(err, operator.ErrOlder)
	// Windows overlap, because a roster's signers are in its predecessor.
	for to := epoch; to > succession.Window && count > 0; {
		to -= succession.Window - 1
		count, err = f.askRosters(ctx, conn, id, to)
	}
	for pause := firstPause; err == nil && pause <= lastPause && f.ledger.Incomplete(epoch) == epoch; pause *= 2 {
		select {
		case <-time.After(pause):
			_, err = f.askRosters(ctx, conn, id, epoch)
		case <-ctx.Done():
			return responded
		}
	}
	if f.after >= epoch {
		return responded
	}
	chain, _ := conn.ChainWith(ctx, f.after, f.parser.parse) // other replicas may have them
	f.update(func() { f.changes.add(id, chain) })
	return len(chain) > 0
}

// askRosters takes one window of a replica's rosters, and returns their number.
func (f *fetch) askRosters(ctx context.Context, conn *operator.Conn, id int, to uint32) (int, error) {
	page, err := conn.StoredRosters(ctx, max(to, succession.Window)-succession.Window+1, to, nil)
	f.update(func() {
		if f.rounds[to] == nil {
			// Without the epoch and its digest, which differs if a client has ignored settings of a later release.
			members := succession.Roster{Cluster: f.running.Cluster, F: f.running.F, Keys: f.running.Keys}
			f.rounds[to] = f.ledger.NewRound(members, to)
		}
		f.rounds[to].Add(id, page)
	})
	return len(page), err
}

// update records an answer, and ends the other requests if nothing is missing any more.
func (f *fetch) update(record func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	record()
	if _, hasFirst := f.ledger.At(1); !hasFirst || f.ledger.Incomplete(f.running.Epoch) > 1 {
		return
	}
	if _, from := f.changes.agreed(); from <= f.after {
		f.done()
	}
}
