package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/state/transfer"
)

// A forced reconfiguration begins the next epoch with a checkpoint of a surviving replica (docs/adr/0031-survivors.md).

// sealPoll is how often Seal looks for its checkpoint.
const sealPoll = 50 * time.Millisecond

// ErrEpochOver means that the replica has executed the last ordinal of its epoch, so that it cannot be sealed.
var ErrEpochOver = errors.New("its epoch has been ended by a reconfiguration")

// sealResult is the outcome of one attempt of Seal. It is zero if the checkpoint is not ready.
type sealResult struct {
	target transfer.Target
	err    error
}

// Seal returns a checkpoint of everything that the replica has executed, and makes one if necessary.
func (n *Node) Seal(ctx context.Context) (transfer.Target, error) {
	_ = n.deliver.Seal(0, false) // it cannot fail without an ordinal
	answer := make(chan sealResult, 1)
	for retry := time.After(0); ; {
		select {
		case <-retry:
			n.loop.call(ctx, func(l *loop) { l.requestSeal(answer) })
		case r := <-answer:
			if r.target.Ordinal != 0 {
				return r.target, n.deliver.Seal(r.target.Ordinal, false)
			} else if r.err != nil {
				return r.target, r.err
			}
			retry = time.After(sealPoll)
		case <-n.Stopping():
			return transfer.Target{}, ErrClosed
		case <-ctx.Done():
			return transfer.Target{}, cmp.Or(n.deliver.CheckAhead(n.records.Position().Ordinal),
				errors.New("its checkpoint is not ready: see its log"))
		}
	}
}

// requestSeal is the request of Seal. Phase asking runs no inputs, but has no flush in progress either.
func (l *loop) requestSeal(answer chan<- sealResult) {
	if l.state.phase() == asking {
		answer <- l.seal()
	} else {
		l.inputs.post(func(*host.Host, clock.Instant) { answer <- l.seal() })
	}
}

func (l *loop) seal() (r sealResult) {
	if l.state.phase() == running && !l.host.SyncExecuted() { // a survivor must not forget the state that it offers
		return r
	}
	executed := l.executedOrdinal()
	if t := l.checkpoints.At(executed); t.Ordinal != 0 && !l.host.IsOver() { // the last one has the next epoch's form
		return sealResult{target: t}
	}
	// After a restart with an empty log, the replica loads no state until a quorum answers.
	loss, _ := l.dir.Loss() // a damaged one has failed the start
	trusted := l.start.plan.Intact() || loss != nil && loss.Survivor
	if executed == 0 && l.state.phase() == asking && trusted {
		if t := l.checkpoints.StoredInitial(); t.Ordinal != 0 {
			return sealResult{target: t}
		}
	}
	// A crash can lose the end of the log but keep a checkpoint of it, and the store then accepts no older one. Until
	// the replica has once run in this epoch, the store may have checkpoints of a discarded history.
	t, hasRun := l.checkpoints.Beyond(executed), l.state.phase() == running || executed != 0
	if t.Ordinal != 0 && hasRun && l.host.Ending().Decided == 0 {
		return sealResult{target: t}
	}
	r.err = l.app.deliver.Seal(executed, true)
	if r.err != nil {
		return r
	}
	var outcome host.Sealing
	if l.state.phase() == running {
		outcome = l.host.Seal(l.now)
	} else { // without a flush, because the replica may not be allowed to sign
		var due []effect.Delivery
		due, outcome = l.host.SealAside()
		l.deliver(due)
	}
	switch outcome {
	case host.SealNothing:
		r.err = errors.New("it has executed nothing")
	case host.SealOver:
		r.err = ErrEpochOver
	}
	return r
}

// SaveRolledBack saves the updates after an ordinal, which a forced reconfiguration rolls back, and reports
// whether the replica has executed beyond that ordinal. Only updates that are still in memory are saved; the warning
// in the log says whether those are all. Call it before the next epoch begins.
func (n *Node) SaveRolledBack(after uint64) (some bool, err error) {
	if max(n.records.Position().Ordinal, n.Status().Executed) <= after {
		return false, nil
	}
	updates, all := n.records.After(after)
	var text []byte
	for i := range updates {
		text = delivery.AppendText(text, &updates[i])
	}
	if err := n.dir.Write(datadir.GivenUpFile, text); err != nil {
		return true, fmt.Errorf("cannot save the rolled-back updates: %w", err)
	}
	n.log.Warn("a forced reconfiguration rolled back updates that this replica had executed; they are saved in a file "+
		"for resubmission", "after", after, "updates", len(updates), "complete", all, "file", datadir.GivenUpFile)
	return true, nil
}

// Blank reports whether the replica has started without a log, in a directory that is not marked as new.
func (n *Node) Blank() bool { return n.plan.Blank }

// Progress returns how far the replica has executed, without waiting for the loop.
func (n *Node) Progress() membership.Progress {
	replays := n.state.phase() == replaying // first, because the ordinals grow until the replay ends
	return membership.Progress{Executed: max(n.records.Position().Ordinal, n.Replayed()), Replaying: replays}
}
