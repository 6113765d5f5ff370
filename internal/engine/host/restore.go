package host

import (
	"fmt"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
)

// Past is what a replica remembers of its earlier lives.
type Past struct {
	Log    storage.Log
	Start  wal.Start // where the log lets it begin
	Limits wire.Limits
	// Complete is what the replica adds to its messages before it signs them, and Do does a job of the core: the same
	// each time.
	Complete func(wire.Message) wire.Message
	Do       func(effect.Job) effect.Done
}

// Restore reminds the core of its earlier lives, and calls each after every step with what came of it then, until that
// returns an error. The owner lets the application have what was executed; the rest has happened before. If the log
// begins with an image, the first call has no entry; its output has what the core had wanted to say before the image
// was taken, and a Jump to the checkpoint that the application goes on from. last is the instant of the last input: the
// replica's clock goes on from there, and the next call has to be Resume.
func (h *Host) Restore(past *Past, each func(*wal.Entry, *effect.Output) error) (last clock.Instant, err error) {
	past.Limits.Examine = h.cfg.Next.Examine // the log has no verdicts, and some of its requests are executed later
	replay := wal.NewReplay(h.cfg.Header, past.Complete, past.Limits, past.Do)
	j, by := h.journal, past.Start.Rules
	j.extent = past.Log.Extent()
	j.length = j.extent.Bytes
	h.raiseLimit(imagesPerLog * int64(past.Start.Size()))
	if by != h.cfg.Rules { // the log begins as an earlier release wrote it
		old, err := by.New(h.cfg.Core)
		if err != nil {
			return 0, err
		}
		h.use(old)
	} else {
		j.began = past.Start.Began
	}
	if past.Start.Ordinal > 0 {
		if err := h.restoreImage(past, replay, each); err != nil {
			return 0, err
		}
	}
	var out effect.Output
	j.early.unclean = past.Start.Ordinal > 0
	err = replay.Run(past.Log, func(e wal.Entry) error {
		h.legacy = e.In < j.log.StandardFrom
		if j.early.unclean = !e.Stopped; e.Stopped {
			return nil
		}
		for i := range e.Input.Submit {
			h.cfg.Next.Examine(&e.Input.Submit[i])
		}
		out.Reset()
		if err := h.relive(replay, &e, &out); err != nil {
			return err
		}
		if err := h.missedDecision(out.Deliver); err != nil {
			return err
		}
		out.Deliver = h.finish(out.Deliver, 0)
		h.again(&e, &out)
		return each(&e, &out)
	})
	if h.legacy = false; err != nil {
		return 0, err
	}
	h.end.making = false
	h.now = replay.Last()
	if h.cfg.Rules.Facts {
		if err := h.takeOver(replay); err != nil {
			return 0, err
		}
	}
	h.out.Sends, h.out.Jobs = replay.Unsaid(), replay.Undone()
	j.said = replay.SaidSoFar()
	j.wants(h.out.Sends)
	return h.now, nil
}

// ErrMissedDecision says that an earlier release executed a valid reconfiguration certificate as an ordinary update.
const ErrMissedDecision logError = "the log contains a reconfiguration that was executed as an ordinary update"

// missedDecision returns an error if a step under the legacy rule executed a valid reconfiguration certificate. The
// peers ended the epoch there, so the rest of this log is not part of their stream.
func (h *Host) missedDecision(all []effect.Delivery) error {
	if !h.legacy {
		return nil
	}
	for i := range all {
		for _, u := range all[i].Updates {
			if _, ok := h.cfg.Next.Ends(&u, all[i].Time); ok {
				return fmt.Errorf("%w: an earlier release ran with WithTransport and missed the end of the epoch at ordinal "+
					"%d; discard the application's state, run prime recover, and start the replica without WithTransport",
					ErrMissedDecision, all[i].Ordinal)
			}
		}
	}
	return nil
}

// restoreImage goes on with the image that the log begins with.
func (h *Host) restoreImage(past *Past, replay *wal.Replay, each func(*wal.Entry, *effect.Output) error) error {
	ordinal := past.Start.Ordinal
	kept, err := past.Start.Core(past.Limits, h.cfg.Core)
	if err != nil {
		return err
	}
	h.use(kept.Core)
	replay.After(&past.Start, kept)
	m := &h.journal.images
	m.base, m.ready = whole{ordinal: ordinal, needs: past.Start.Needs}, []uint64{ordinal}
	h.scheduler.last = ordinal
	if c, ok := h.core.(anchored); ok {
		h.cut.anchor = c.Anchor()
	}
	if ordinal == h.end.Cut {
		h.end.state = h.core.State()
	}
	jump := effect.Delivery{Ordinal: ordinal, Jump: &effect.State{Ordinal: ordinal}}
	h.end.stable = stableOf(h.core)
	return each(nil, &effect.Output{Deliver: []effect.Delivery{jump}, Sends: replay.Unsaid(), Stable: h.end.stable})
}

// relive gives the core one step of an earlier life again.
func (h *Host) relive(replay *wal.Replay, e *wal.Entry, out *effect.Output) error {
	if e.Facts == nil {
		h.core.Step(e.Now, e.Input, out)
		replay.Said(out.Sends, out.Jobs)
		return nil
	}
	c, ok := h.core.(*core.Replica)
	if !ok { // what an earlier release wrote ends here
		if err := h.takeOver(replay); err != nil {
			return err
		}
		c = h.core.(*core.Replica)
	}
	if err := c.Replay(e.Now, e.Input, e.Facts, out); err != nil {
		return fmt.Errorf("%w: %w", wal.ErrOther, err)
	}
	replay.Reminded(e, out.Sends)
	return nil
}

// takeOver lets a new core of today go on with what the one before it remembers.
func (h *Host) takeOver(replay *wal.Replay) error {
	replay.Facts()
	next, err := rules.Begin(h.core, h.cfg.Core, h.cfg.Header, replay.Last())
	if err != nil {
		return err
	}
	h.use(next)
	return nil
}

// again notes what a step of an earlier life means for this one. Checkpoints that were made then are on disk, or they
// are not made any more.
func (h *Host) again(e *wal.Entry, out *effect.Output) {
	for i := range out.Deliver {
		switch d := &out.Deliver[i]; {
		case d.Jump != nil:
			h.scheduler.jump(d.Ordinal)
			h.journal.jumped(d.Ordinal)
		case d.State != nil:
			h.scheduler.last, d.State = d.Ordinal, nil
		}
	}
	if out.Stable != nil {
		h.end.stable = out.Stable
	}
	h.observe(e.Input.Message)
	h.journal.images.since += inputOverhead
	if m := e.Input.Message; m != nil && !e.Own {
		h.journal.remembers(m)
	}
}

// Resume lets the replica go on after an absence. wall is the calendar time at Instant 0 of its clock from now on.
func (h *Host) Resume(now clock.Instant, wall int64, timing core.Timing) {
	h.wall, h.timing = wall, timing
	unclean := h.journal.reserves() && h.journal.early.unclean
	if unclean {
		h.journal.early.unclean = false // the core also resumes when the calendar is set
	}
	h.Step(now, core.Input{Resumed: &core.Resumed{Wall: wall, Timing: timing, Unclean: unclean}})
	_, ordered := h.core.Numbers(nil)
	h.ordered = clock.Ordered{Time: ordered, Seen: now} // as the core, which has dropped its floor
}
