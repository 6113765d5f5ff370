package host

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// An epoch ends by a decision, which is an ordered update (docs/adr/0029-epochs.md): at the first checkpoint that is
// due at or after its ordinal, the cut. Nothing that the core executes after that has an effect. The replica may leave
// when the checkpoint of the cut is stable, because f+1 correct replicas have it then, from whom everybody can get it.

// Filler is the payload of updates that replicas introduce after the decision, so that a checkpoint becomes due. They
// and the decision have no place in the stream.
const Filler = "prime: nothing, so that a checkpoint becomes due, version 1"

// Succession is what a host asks about the next epoch.
type Succession interface {
	// Ends reports whether an update ends the epoch, and by which change. ordered is the time of its ordinal. The
	// answer depends on nothing but that and the cluster's configuration.
	Ends(u *wire.Update, ordered int64) (change [32]byte, ok bool)
	// Examine does the verification that Ends needs ahead of time, and keeps the verdict in the update.
	Examine(u *wire.Update) (verified int)
	// Claims reports whether an update is a certificate, valid or not, for the end of this epoch.
	Claims(payload []byte) bool
	// Meant reports whether an update was meant to decide, whether it does or not, in this epoch or an earlier one.
	Meant(payload []byte) bool
	// Carry makes of the core's state after the cut the one with which the next epoch begins. It fails while the change is
	// not known here.
	Carry(s *effect.State, change [32]byte) (*effect.State, error)
}

// Ending is how the epoch ends, as far as that is decided. It has to be remembered beside the log.
type Ending struct {
	Change  [32]byte `json:"change"`
	Decided uint64   `json:"decided"` // ordinal of the decision; 0: there is none
	Cut     uint64   `json:"cut"`     // last ordinal of the epoch; 0: nobody knows yet
	// Agreed says that a quorum has the checkpoint of the cut. Whoever has told others so must not forget it.
	Agreed bool `json:"agreed,omitempty"`
	// Under protocol version 1, Endorsed is the anchor that this replica has endorsed, and Confirmed its own anchor once
	// its peers have confirmed that (see cut.go). Both are an ordinal plus one, or 0 for none.
	Endorsed  uint64 `json:"endorsed,omitempty"`
	Confirmed uint64 `json:"confirmed,omitempty"`
}

// tryAgain is how long the replica waits before it makes the checkpoint of the cut again, after that has failed.
const tryAgain = time.Second

// ending is the end of the epoch at this replica.
type ending struct {
	Ending
	state  *effect.State  // of the core after the cut; nil: this replica has not executed that
	making bool           // the checkpoint of the cut is
	failed bool           // the last try to make it has
	made   bool           // … or has been, here or by others, and is on disk
	stable *effect.Stable // the newest checkpoint that a quorum has; nil: none is known
	again  clock.Instant  // when it is tried again
	over   bool           // the owner has been told that the replica may leave
}

// Ending is how the epoch ends, as far as that is decided.
func (h *Host) Ending() Ending { return h.end.Ending }

// Mark is what this replica answers to a barrier; false if it gives no answer. Under rules without offers an
// ordinal can stay prepared for ever. And once the end of the epoch is known, the next one may have ordered more.
func (h *Host) Mark() (mark uint64, ok bool) {
	c, ok := h.core.(*core.Replica)
	if !ok || !feature.Offers.In(h.cfg.Core.Rules) || h.end.Cut != 0 {
		return 0, false
	}
	return c.Mark(), true
}

// finish looks for the end of the epoch in what was executed, from a delivery on, and takes out what has no place in
// the stream.
func (h *Host) finish(all []effect.Delivery, from int) []effect.Delivery {
	if h.legacy {
		for i := from; i < len(all); i++ {
			h.silence(&all[i], false)
			h.cut.track(&all[i])
		}
		return all
	}
	for i := from; i < len(all); i++ {
		d := &all[i]
		if h.end.Cut != 0 && d.Ordinal > h.end.Cut {
			clear(all[i:])
			return all[:i]
		}
		if h.cut.afterHole(d.Ordinal) {
			clear(all[i:])
			return all[:i]
		}
		if d.Jump != nil {
			h.cut.track(d)
			continue
		}
		h.dropRequests(d)
		for k := range d.Updates {
			if h.end.Decided != 0 {
				break
			}
			if change, ok := h.cfg.Next.Ends(&d.Updates[k], d.Time); ok {
				h.end.Change, h.end.Decided = change, d.Ordinal
				h.ends()
			}
		}
		ends := h.end.Decided != 0 && d.Ordinal >= h.end.Decided
		switch {
		case !ends:
			h.cut.track(d)
		case h.unconfirmed():
			h.cut.hold(all[i:])
			clear(all[i:])
			return all[:i]
		case d.Ordinal < h.end.Cut:
			d.State = nil // due only by this replica's schedule
		}
		h.silence(d, ends)
		if ends && d.State != nil {
			h.end.state = d.State
			if h.end.Cut == 0 {
				h.end.Cut = d.Ordinal
				h.ends()
			}
			if d.State = h.carry(); d.State != nil {
				h.end.making = true
			}
		}
	}
	return all
}

// ends tells the owner how the epoch ends.
func (h *Host) ends() {
	e := h.end.Ending
	h.out.Ending, h.out.Fill = &e, e.Cut == 0
}

// silence takes decisions and fillers out of an ordinal, also those that come too late, or in a later epoch.
// Replicas of release 1, which know neither, are only in a cluster's first epoch: there nothing is taken out before the
// epoch ends. What is under a silent key is always taken out.
func (h *Host) silence(d *effect.Delivery, ends bool) {
	byPayload := !h.legacy && (ends || h.cfg.Core.Epoch > 1)
	if !byPayload && h.cfg.Silent == nil {
		return
	}
	kept := 0
	for k := range d.Updates {
		u := &d.Updates[k]
		fills := string(u.Payload) == Filler
		if h.cfg.Silent[u.Client] || byPayload && (fills || h.cfg.Next.Meant(u.Payload)) {
			d.Dropped = append(d.Dropped, effect.Refusal{Client: u.Client, Seq: u.Seq, Why: effect.Silent})
			h.out.Fill = h.out.Fill || ends && fills && d.Origins[k] == h.cfg.Core.Self && h.end.Cut == 0
			continue
		}
		d.Updates[kept], d.Origins[kept] = *u, d.Origins[k]
		kept++
	}
	if kept < len(d.Updates) {
		d.Updates, d.Origins = slices.Delete(d.Updates, kept, len(d.Updates)), d.Origins[:kept]
		d.Packs = nil // they count what is gone
	}
}

// believe leaves out refusals, from one on, that the core bases on what it has executed, once some of that may have no
// effect: the next epoch may execute the update. Who waits for it hands it in again there.
func (h *Host) believe(all []effect.Refusal, from int) []effect.Refusal {
	if h.end.Cut == 0 && !h.unconfirmed() || from == len(all) {
		return all
	}
	return append(all[:from], slices.DeleteFunc(all[from:], func(r effect.Refusal) bool {
		return r.Why != effect.Overloaded && r.Why != effect.Oversized
	})...)
}

// carry is the state with which the next epoch begins; nil while the change that begins it is not here.
func (h *Host) carry() *effect.State {
	next, err := h.cfg.Next.Carry(h.end.state, h.end.Change)
	if err != nil {
		h.end.again = h.now.Add(tryAgain)
		return nil
	}
	return next
}

// ended notes that the checkpoint of an ordinal is on disk, or will not be.
func (e *ending) ended(now clock.Instant, ordinal uint64, made bool) {
	if ordinal != 0 && ordinal == e.Cut {
		e.making, e.failed, e.made, e.again = false, !made, e.made || made, now.Add(tryAgain)
	}
}

// agreed reports whether a quorum has the checkpoint of the cut.
func (e *ending) agreed() bool { return e.Agreed || e.stable != nil && e.stable.Ordinal >= e.Cut }

// leave lets the replica leave the epoch as soon as it may, and until then has the checkpoint of the cut made again if
// that has failed, or fetched if others have it and this replica cannot make it.
func (h *Host) leave() {
	e := &h.end
	if e.Cut != 0 && !e.Agreed && e.agreed() {
		e.Agreed = true
		h.ends()
	}
	if e.made && !e.Agreed {
		h.insist()
	}
	switch {
	case e.Cut == 0 || e.over || e.making:
	case e.made && e.agreed():
		e.over, h.out.Over = true, true
	case e.made || h.now < e.again:
	default:
		h.makeLast()
	}
}

// insist leaves out votes for checkpoints before the cut, which the core repeats. Peers that are past the cut answer a
// vote with the proof that this replica lacks, but only if it comes twice with no other in between. No later checkpoint
// would help.
func (h *Host) insist() {
	h.out.Sends = slices.DeleteFunc(h.out.Sends, func(s effect.Send) bool {
		if s.Signed == nil || s.Signed.Sender != h.cfg.Core.Self {
			return false
		}
		vote, ok := s.Signed.Msg.(*wire.Checkpoint)
		return ok && vote.Ordinal < h.end.Cut
	})
}

// canFetch reports whether the replica has the proof that it needs to fetch the checkpoint of the cut. Agreed does not
// imply that: it is stored at once, and a crash can lose the proof before the next commit of the log.
func (e *ending) canFetch() bool {
	return e.stable != nil && e.stable.Ordinal >= e.Cut && e.stable.Proof != nil
}

// makeLast has the checkpoint of the cut made after that has failed, or fetched if this replica cannot make it.
func (h *Host) makeLast() {
	e := &h.end
	e.again = h.now.Add(tryAgain)
	var state *effect.State
	if e.state != nil && !(e.failed && e.canFetch()) { // others have it, and may have what is missing here
		state = h.carry()
	}
	if state != nil {
		h.out.Abandoned, e.making = h.scheduler.only(state.Ordinal), true
		h.checkpointNow(state)
	} else if e.canFetch() {
		h.out.Lacks, e.again, e.failed = e.stable, h.now.Add(10*tryAgain), false
	}
}

// skip goes to the end of the epoch, whose checkpoint others have made. This replica votes for it as if it had made it:
// its state can be had here, too.
func (h *Host) skip(state *effect.State, digest wire.Digest) {
	e := &h.end
	if e.Change = state.Change; e.Decided == 0 {
		e.Decided = state.Ordinal
	}
	e.Cut, e.made = state.Ordinal, true
	h.ends()
	h.release()
	h.step(h.now, core.Input{Checkpointed: &core.Checkpointed{Ordinal: state.Ordinal, Digest: digest}}, 0)
}

// due is when leave has something to do although nothing happens.
func (e *ending) due() clock.Instant {
	if e.Cut == 0 || e.over || e.making || e.made {
		return clock.Never
	}
	return e.again
}
