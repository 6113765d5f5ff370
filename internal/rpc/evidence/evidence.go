// Package evidence fetches the rosters and reconfigurations that let an offline verifier follow a cluster from an
// earlier epoch. Receipts and backups carry them.
package evidence

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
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
	// They are 1 if nothing is missing, also in a restored cluster, whose first epoch has a higher number.
	RostersFrom, ChangesFrom uint32
}

// From returns the first epoch from which the rosters or the changes continue without a gap.
func (r Result) From() uint32 { return min(r.RostersFrom, r.ChangesFrom) }

// fetch is the state of one call of Fetch.
type fetch struct {
	running succession.Roster
	after   uint32
	done    context.CancelFunc
	parser  parser
	ledger  succession.Ledger

	mu       sync.Mutex
	rounds   map[uint32]*succession.Round // by their last epoch
	changes  tally
	restored map[int]uint32 // by replica: the epoch of the restore that it shows
}

// Fetch asks the replicas of c for the rosters that lead to it, and for the changes after an epoch. Any key may ask. It
// returns when it has both, when all replicas have responded or failed, shortly after a quorum has responded, or when
// ctx ends. It contacts no replica in epoch 1.
func Fetch(ctx context.Context, c *config.Cluster, after uint32, key crypto.Signer) (r Result) {
	if c.Epoch <= 1 {
		return Result{RostersFrom: 1, ChangesFrom: 1}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := &fetch{running: succession.RosterOf(c), after: after, done: cancel, rounds: map[uint32]*succession.Round{}}
	f.changes = tally{running: f.running, after: after, epochs: map[uint32][]*variant{}}
	f.restored = map[int]uint32{}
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
	r.Rosters = f.withMemberChanges(r.Evidence)
	if r.RostersFrom <= f.first() {
		r.RostersFrom = 1
	}
	if r.ChangesFrom <= f.first() {
		r.ChangesFrom = 1
	}
	return r
}

// withMemberChanges adds to the rosters of e those of its changes that replace members or lower f. The running epoch
// may not need them, but programs also use these changes for receipts of earlier epochs.
func (f *fetch) withMemberChanges(e succession.Evidence) succession.Chain {
	chain := e.Rosters
	for _, d := range e.Changes {
		before, _ := f.ledger.At(d.Change.Epoch - 1)
		after, _ := f.ledger.At(d.Change.Epoch)
		added := slices.ContainsFunc(after.Keys, func(key ed25519.PublicKey) bool { return before.ID(key) == 0 })
		switch {
		case !d.ByOperators() || len(after.Signatures) == 0:
		case after.F < before.F: // the document does not show the decrease
			chain = append(chain, before, after)
		case added:
			chain = append(chain, after)
		}
	}
	slices.SortFunc(chain, func(a, b succession.Signed) int { return cmp.Compare(a.Epoch, b.Epoch) })
	return slices.CompactFunc(chain, func(a, b succession.Signed) bool { return a.Epoch == b.Epoch })
}

// first returns the cluster's first epoch: that of a restore which more than f replicas show, or else 1. While requests
// run, the caller holds f.mu.
func (f *fetch) first() uint32 {
	epoch, _ := succession.Agreed(f.running, func(id int) (uint32, bool) { return f.restored[id], f.restored[id] > 0 })
	return max(epoch, 1)
}

// noteRestore records whether a replica's changes begin with a restore. The caller holds f.mu.
func (f *fetch) noteRestore(id int, chain []*reconfig.Document) {
	if len(chain) > 0 && chain[0].Restored() != nil {
		f.restored[id] = chain[0].Change.Epoch
	}
}

// awaitsSignatures reports whether the roster of the running epoch lacks signatures that may still arrive.
func (f *fetch) awaitsSignatures() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	epoch := f.running.Epoch
	return epoch > f.first() && f.ledger.Incomplete(epoch) == epoch
}

// ask takes the answers of one replica, and reports whether it has responded.
func (f *fetch) ask(ctx context.Context, conn *operator.Conn, id int) (responded bool) {
	epoch := f.running.Epoch
	page, err := f.askRosters(ctx, conn, id, epoch)
	responded = err == nil
	oldest := page
	// Windows overlap, because a roster's signers are in its predecessor.
	for to := epoch; to > succession.Window && len(page) > 0; {
		to -= succession.Window - 1
		if page, err = f.askRosters(ctx, conn, id, to); len(page) > 0 {
			oldest = page
		}
	}
	// Only the document distinguishes a restore from a forced reconfiguration whose predecessors are missing.
	if err == nil && len(oldest) > 0 && oldest[0].Kind == succession.Forced {
		var chain []*reconfig.Document
		chain, err = conn.Next(ctx, oldest[0].Epoch-1)
		f.update(func() { f.noteRestore(id, chain) })
	}
	for pause := firstPause; err == nil && pause <= lastPause && f.awaitsSignatures(); pause *= 2 {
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
	f.update(func() {
		f.noteRestore(id, chain)
		f.changes.add(id, chain)
	})
	return len(chain) > 0
}

// askRosters takes one window of a replica's rosters, and returns it unverified.
func (f *fetch) askRosters(ctx context.Context, conn *operator.Conn, id int, to uint32) (succession.Chain, error) {
	page, err := conn.StoredRosters(ctx, max(to, succession.Window)-succession.Window+1, to, nil)
	f.update(func() {
		if f.rounds[to] == nil {
			// Without the epoch and its digest, which differs if a client has ignored settings of a later release.
			members := succession.Roster{Cluster: f.running.Cluster, F: f.running.F, Keys: f.running.Keys}
			f.rounds[to] = f.ledger.NewRound(members, to)
		}
		f.rounds[to].Add(id, page)
	})
	return page, err
}

// update records an answer, and ends the other requests if nothing is missing any more.
func (f *fetch) update(record func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	record()
	first := f.first()
	if _, hasFirst := f.ledger.At(first); !hasFirst || f.ledger.Incomplete(f.running.Epoch) > first {
		return
	}
	if _, from := f.changes.agreed(); from <= max(f.after, first-1) { // the restore has the first configuration
		f.done()
	}
}
