package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/state/transfer"
)

// When too many replicas are lost, operators begin the next epoch with the state of a checkpoint that a survivor has
// (docs/adr/0031-survivors.md). It was made in the epoch before, so its state is carried over wherever it is read.

// sealPoll is how often a replica looks whether the checkpoint is there that operators wait for.
const sealPoll = 50 * time.Millisecond

// ErrEpochOver says that the replica waits only for others to begin the next epoch.
var ErrEpochOver = errors.New("its epoch has been ended by a reconfiguration")

// Seal makes a checkpoint of everything that the replica has executed, unless there is one, and returns it.
func (n *Node) Seal(ctx context.Context) (t transfer.Target, err error) {
	again := time.NewTicker(sealPoll)
	defer again.Stop()
	for {
		var here bool
		if t, here, err = n.seal(ctx); here || err != nil {
			return t, err
		}
		select {
		case <-again.C:
		case <-n.stop:
			return t, ErrClosed
		case <-ctx.Done():
			return t, errors.New("its checkpoint is not ready: see its log")
		}
	}
}

// seal returns the checkpoint of what was executed last, and has it made if it is not here.
func (n *Node) seal(ctx context.Context) (t transfer.Target, here bool, err error) {
	type sealed struct {
		t    transfer.Target
		here bool
		err  error
	}
	n.deliver.ProceedAlone()
	answer := make(chan sealed, 1)
	look := func(seal func() host.Sealing) {
		executed, _, _ := n.loop.host.Core().Progress()
		t := n.checkpoints.At(executed)
		if t.Ordinal != 0 && !n.loop.host.IsOver() { // the last one has the form of the next epoch
			answer <- sealed{t: t, here: true}
			return
		}
		if err := n.deliver.CannotSnapshot(executed); err != nil {
			answer <- sealed{err: err}
			return
		}
		switch seal() {
		case host.SealNothing:
			answer <- sealed{err: errors.New("it has executed nothing")}
		case host.SealOver:
			answer <- sealed{err: ErrEpochOver}
		default:
			answer <- sealed{}
		}
	}
	if n.Restoring() {
		select {
		case n.loop.aside <- func() { look(n.loop.sealAside) }:
		case <-time.After(sealPoll): // it goes through its log
			return t, false, nil
		case <-n.loopDone:
			return t, false, ErrClosed
		}
	} else {
		n.loop.events.put(1, func(now clock.Instant) { look(func() host.Sealing { return n.loop.host.Seal(now) }) })
	}
	select {
	case s := <-answer:
		return s.t, s.here, s.err
	case <-n.loopDone:
		return t, false, ErrClosed
	case <-ctx.Done():
		return t, false, ctx.Err()
	}
}

// sealAside has a checkpoint made while the replica takes part in nothing.
func (l *loop) sealAside() host.Sealing {
	all, what := l.host.SealAside()
	if len(all) > 0 {
		l.outlet.deliver(all)
	}
	return what
}

// origin is the change by which survivors have begun this epoch; nil if the cluster has decided it.
func (n *Node) origin() *reconfig.Document {
	return reconfig.Origin(n.changes, n.epoch)
}

// beganAfter is the ordinal after which the epoch began, as far as this replica knows; 0: with nothing, or it does not.
func (n *Node) beganAfter() uint64 {
	if d := n.origin(); d != nil {
		return d.Change.Survivors.Ordinal
	}
	return n.last.Before(n.epoch)
}

// GiveUp writes down what this replica has executed after an ordinal, because the cluster goes on from there, and
// reports whether there was anything. It works until the next epoch has begun.
func (n *Node) GiveUp(after uint64) (some bool, err error) {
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
