package succession

import (
	"crypto/ed25519"
	"slices"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Operators can still abandon a forced reconfiguration that lacks its completion, by stopping the survivors that have
// accepted it. A signature would outlast that. So a replica signs neither that roster nor a later one, until the change
// is completed or operators have based another on it.

// deferral holds the rosters that a replica has not signed for that reason.
type deferral struct {
	mu       sync.Mutex
	settled  uint32   // the last epoch that an ordinary or completed change began
	doubtful []uint32 // the later epochs that began without their completion
	waiting  []transition
}

type transition struct{ previous, next Roster }

// Record adds the rosters of the confirmed changes that a replica has stored, in ascending order. own are the
// configurations that it has held; nil ones are ignored. It signs only for a change that continues one of those, or the
// preceding change. That excludes the change with which the replica joined, which it may have from a single peer.
func (l *Ledger) Record(followed []*reconfig.Document, own []*config.Cluster, keys ...ed25519.PrivateKey) {
	w := &l.deferred
	w.mu.Lock()
	defer w.mu.Unlock()
	var previous Roster
	for _, d := range followed {
		for _, c := range own {
			if previous.Config != d.Change.Before && c != nil && c.Epoch+1 == d.Change.Epoch {
				previous = RosterOf(c)
			}
		}
		next := RosterAfter(d)
		if previous.Config == d.Change.Before {
			l.Enter(previous, next)
			w.waiting = append(w.waiting, transition{previous, next})
		} else {
			l.mu.Lock()
			l.adopt(next)
			l.mu.Unlock()
		}
		if previous = next; LacksCompletion(d) {
			w.doubtful = append(w.doubtful, next.Epoch)
		} else if d.ByOperators() {
			w.settled = max(w.settled, next.Epoch)
		}
	}
	w.doubtful = slices.DeleteFunc(w.doubtful, func(epoch uint32) bool { return epoch <= w.settled })
	var waiting []transition
	for _, t := range w.waiting {
		if len(w.doubtful) > 0 && t.next.Epoch >= slices.Min(w.doubtful) {
			waiting = append(waiting, t)
		} else {
			l.Enter(t.previous, t.next, keys...)
		}
	}
	w.waiting = waiting
}

// Settle ends the wait for completions up to an epoch that the replica has left by a skip, which removes the documents.
// A correct replica has signed a later roster, so operators can no longer abandon those changes.
func (l *Ledger) Settle(epoch uint32) {
	w := &l.deferred
	w.mu.Lock()
	defer w.mu.Unlock()
	w.settled = max(w.settled, epoch)
}

// AwaitsCompletion returns the last epoch whose change Record has seen without its completion, and must see again with
// it; 0 if there is none.
func (l *Ledger) AwaitsCompletion() uint32 {
	w := &l.deferred
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.doubtful) == 0 {
		return 0
	}
	return slices.Max(w.doubtful)
}
