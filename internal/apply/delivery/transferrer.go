package delivery

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
)

// transferrer is the kind of an application with application-managed state transfer.
type transferrer struct {
	plain
	target  app.Transferrer
	resumer app.Resumer // may be nil

	has   app.Position // last record whose effect its state has; ahead of the stream while that is unconfirmed
	epoch uint32       // of that record, as LastRecord reported it at the start; 0 if unknown
	known atomic.Int32 // a recovery.State
}

// failureIsFatal is true for a Resumer: like a database, it recovers from a local fault by a restart.
func (t *transferrer) failureIsFatal() bool { return t.resumer != nil }

func (*transferrer) way(int) app.Way         { return app.OwnWay }
func (t *transferrer) state() recovery.State { return recovery.State(t.known.Load()) }
func (t *transferrer) set(s recovery.State)  { t.known.Store(int32(s)) }

func (t *transferrer) start(bool) error {
	if t.o.Doubts.any(LostState|LostLog) && t.resumer != nil {
		return t.open() // now, because the next start does not know of the loss
	}
	return nil
}

// open resumes the stored state, or resets the application. It precedes every other call of the application.
func (t *transferrer) open() (err error) {
	if t.resumer != nil {
		if t.epoch, t.has, err = t.resumer.LastRecord(); err != nil {
			return fmt.Errorf("the application cannot report its last record: %w", err)
		}
	}
	if t.resumer != nil { // it has reported what it has
		t.use.Replaced()
		t.found.Store(t.has.Ordinal)
	}
	empty := t.has.Ordinal == 0 || t.epoch != 0 && t.epoch < t.o.Epoch
	// Peers report a lost directory only if the replica has signed in their epoch. After the first epoch, an unexpected
	// state may therefore be this replica's own, and the peers have one that can replace it.
	lost := t.o.Doubts.any(LostState) || t.o.FirstUse != nil && t.o.Running > t.o.Epoch
	switch {
	case empty:
		t.has = app.Position{}
		t.use.Reset(t.target, t.o.Epoch)
		t.set(recovery.Current)
	case lost:
		// The state may be as compromised as the replica was. With LostLog it is kept, because no checkpoint has a copy.
		t.has = app.Position{}
		t.set(recovery.Transferring)
		t.target.Gap(t.has, app.Position{Ordinal: 1, Index: 1})
	default:
		t.set(recovery.Ahead)
	}
	return t.checkFirstUse(empty || lost) // last, so that a crash cannot leave an unchecked state without the record
}

// checkFirstUse refuses a stored state that this replica cannot have delivered, unless it is not resumed anyway.
func (t *transferrer) checkFirstUse(unused bool) error {
	first := t.o.FirstUse
	if first == nil {
		return nil
	}
	if !unused {
		return fmt.Errorf("the application's state may belong to another cluster: it has records up to %s, but r%d has "+
			"never delivered any; move the application's files aside and restart, or remove %s if you copied them from "+
			"a replica of this cluster", t.has, t.o.Self, first.Path())
	}
	err := first.Remove()
	if err != nil {
		t.o.Owner.FailStorage(err)
	}
	return err
}

// reportGap stops delivery until the application's own transfer point. after is zero if its state is unusable.
func (t *transferrer) reportGap(after, next app.Position) {
	t.has = after
	t.set(recovery.Transferring) // first, so that an update which Gap submits is refused
	t.target.Gap(after, next)
	t.o.Owner.RequestTransfer()
}

// pass skips a part of the stream that the stored state contains, up to a record of an epoch. If a later epoch
// continues before the stored position, a forced reconfiguration has discarded that.
func (t *transferrer) pass(epoch uint32, at app.Position) {
	switch {
	case t.has.Less(at) || t.epoch != 0 && epoch > t.epoch:
		t.reportGap(app.Position{}, app.Position{Ordinal: at.Ordinal + 1, Index: 1})
	case at == t.has:
		t.set(recovery.Current)
	}
}

func (t *transferrer) install(c *jump) error {
	switch t.skipTo(c.at); {
	case t.replacesDifference(c):
		t.reportGap(app.Position{}, app.Position{Ordinal: c.at.Ordinal + 1, Index: 1})
	case t.state() == recovery.Ahead && t.has.Less(c.at) && t.epoch != 0 && t.epoch < t.o.Running:
		t.pass(t.o.Running, c.at) // the epoch in between may have been forced
	case t.state() != recovery.Ahead || t.has.Less(c.at):
		t.reportGap(t.has, app.Position{Ordinal: c.at.Ordinal + 1, Index: 1})
	case t.beginsEpoch(c):
		t.set(recovery.Current)
	case c.begins != 0 && c.at == t.has:
		t.pass(c.begins-1, c.at)
	default:
		t.pass(max(t.o.Running, c.begins), c.at)
	}
	return nil
}

// beginsEpoch reports whether the running epoch begins with the stored state, perhaps after epochs without records.
func (t *transferrer) beginsEpoch(c *jump) bool {
	first := c.begins == t.o.Running && c.at == t.has
	return first && t.o.Keeps != nil && t.o.Keeps(t.epoch, t.has.Ordinal)
}

// capture has the application flush its state, because the log is truncated up to the checkpoint.
func (t *transferrer) capture(*Due, int) (app.Snapshot, Content, error) {
	if t.resumer == nil || t.state() != recovery.Current {
		return nil, Nothing, nil
	}
	_, stored, err := t.resumer.LastRecord()
	if err == nil && stored.Less(t.has) {
		t.o.Log.Warn("the application has not stored its state up to a checkpoint, and may need a transfer after a "+
			"restart; LastRecord must flush the state, and count no-ops", "stored", stored.String(), "ordinal", t.has.Ordinal)
	}
	return nil, Nothing, err
}

// apply delivers the records in pieces that end with transfer points.
func (t *transferrer) apply(batch []app.Record, version int) (results [][]byte, err error) {
	for err == nil && len(batch) > 0 {
		piece, got := batch[:1], [][]byte{unknown}
		switch t.state() {
		case recovery.Ahead:
			t.pass(piece[0].Epoch, piece[0].Position())
		case recovery.Current:
			end := slices.IndexFunc(batch, app.Record.TransferPoint)
			if piece = batch; end >= 0 {
				piece = batch[:end+1]
			}
			got, err = t.plain.apply(piece, version)
			for i := 0; end >= 0 && i < len(got); i++ { // the next call may reuse the memory
				got[i] = bytes.Clone(got[i])
			}
			t.has = piece[len(piece)-1].Position()
		}
		results, batch = append(results, got...), batch[len(piece):]
		if last := &piece[len(piece)-1]; err == nil && last.TransferPoint() {
			err = t.transfer(last, version, !isUnknown(got[0]))
		}
	}
	return results, err
}

// transfer has the application receive the state at a transfer point, or send it to the requester.
func (t *transferrer) transfer(point *app.Record, version int, delivered bool) error {
	at, own := point.Position(), point.Origin == int(t.o.Self)
	if !delivered && (!own || t.state() != recovery.Transferring) {
		return nil
	}
	if err := t.setVersion(version, at.Ordinal); err != nil {
		return err
	}
	switch err := t.target.TransferPoint(at, point.Origin); {
	case own && err == nil:
		t.has = at
		t.set(recovery.Current)
	case own:
		t.o.Log.Warn("the application did not receive the state of its transfer point; waiting for another",
			"at", at.String(), "why", err)
		t.set(recovery.Transferring)
		t.o.Owner.RequestTransfer()
	case err != nil:
		return fmt.Errorf("the application failed at the transfer point of r%d at %s: %w", point.Origin, at, err)
	}
	return nil
}
