package core

import (
	"slices"

	"github.com/primebft/prime/internal/core/catchup"
	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/election"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/core/rbcast"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/core/suspect"
	"github.com/primebft/prime/internal/core/viewchange"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A replica remembers what binds it, and what it has received as long as that may count. Everything else serves
// efficiency: whom it has asked for what, what waits for a timer, how long ways take. That is lost at each start.

// version of the section of executed ordinals.
const version = 1

// Save writes everything that the replica has to remember. It is called between two steps.
func (r *Replica) Save(w *section.Writer) {
	r.saveExecuted(w)
	r.preorder.Save(w)
	r.order.Save(w)
	r.election.Save(w)
	r.reports.Save(w)
	r.change.Save(w)
	r.suspect.Save(w, r.now)
	r.checkpoints.Save(w)
}

func (r *Replica) saveExecuted(w *section.Writer) {
	w.Begin(section.Executed, version)
	defer w.End()
	var state []byte
	if r.executed() > 0 {
		state = r.State().Append(nil)
	}
	w.Bytes(state)
	w.Count(r.since.ordinals)
	w.Count(r.since.bytes)
	w.Int(r.checkpointed)
	w.Flags(r.transfers.wanted, r.transfers.underway && !r.preorder.TransferWaits())
	w.Set(r.blacklist)
	var met group.Set
	for i := range r.met {
		if r.met[i] {
			met = met.With(group.FromIndex(i))
		}
	}
	w.Set(met)
	first, last := r.held.Base()+1, r.executed()
	w.Uint(first)
	w.Digest(r.gone)
	if first <= last {
		w.Vector(r.held.At(first).before)
	}
	before := int64(0)
	for o := first; o <= last; o++ {
		at := r.held.At(o)
		w.Int(at.time - before)
		before = at.time
		w.Digest(at.link)
		w.Count(at.bytes)
		w.Count(at.proof)
	}
	for _, early := range r.early {
		w.Envelopes(slices.DeleteFunc(slices.Clone(early), func(e *wire.Envelope) bool { return passing(e.Kind) }))
	}
}

// Load makes a replica of what one has saved, as of an instant.
func Load(cfg Config, now clock.Instant, from *section.Sections) (*Replica, error) {
	r, err := New(cfg)
	if err != nil {
		return nil, err
	}
	r.now = now
	if err := r.loadParts(now, from); err != nil {
		return nil, err
	}
	if err := r.loadExecuted(from); err != nil {
		return nil, err
	}
	for _, report := range r.reports.Delivered() {
		if report != nil {
			r.change.OnDelivered(report, &effect.Output{Past: true})
		}
	}
	r.awaitChosen(now) // an image does not have this, and the first logged input may be an awaited proposal
	for id := range r.blacklist.All() {
		r.preorder.Blacklist(id)
		r.order.Blacklist(id, r.preorder.Rows())
		if r.recon != nil {
			r.recon.Blacklist(id)
		}
	}
	if r.recon != nil {
		r.recon.Executed(r.vector)
	}
	if r.change.Challenged() {
		r.suspect.Proof(now)
	}
	if r.change.Replayed() {
		r.suspect.Replayed(now)
	}
	r.repeatAt, r.statusAt, r.beatAt = now, now, r.nextBeat(now)
	r.due = r.deadline()
	return r, nil
}

// loadParts makes the states of all sub-protocols.
func (r *Replica) loadParts(now clock.Instant, from *section.Sections) (err error) {
	if r.preorder, err = preorder.Load(r.preorderConfig(), now, from); err != nil {
		return err
	}
	if r.order, err = order.Load(r.orderConfig(), now, from); err != nil {
		return err
	}
	if r.election, err = election.Load(r.cfg.Self, r.cfg.Group, from); err != nil {
		return err
	}
	if r.reports, err = rbcast.Load(r.cfg.Self, r.cfg.Group, from); err != nil {
		return err
	}
	if r.change, err = viewchange.Load(r.changeConfig(), r.executed(), from); err != nil {
		return err
	}
	r.suspect, err = suspect.Load(suspectConfig(&r.cfg), now, r.order.View(), r.order.Installed(), from)
	if err != nil {
		return err
	}
	r.checkpoints, err = checkpoint.Load(checkpoint.Config{Self: r.cfg.Self, Group: r.cfg.Group,
		Interval: r.cfg.Timing.Retransmit}, from)
	r.catchup = catchup.New(catchupConfig(&r.cfg))
	return err
}

func (r *Replica) loadExecuted(from *section.Sections) error {
	s, err := from.Of(section.Executed, version)
	if err != nil {
		return err
	}
	b := s.Bytes()
	s.Check((len(b) > 0) == (r.executed() > 0))
	if len(b) > 0 {
		state, err := effect.ParseState(slices.Clone(b), r.cfg.Group.N())
		if err != nil {
			return err
		}
		if r.sessions, err = session.Parse(state.Sessions, r.cfg.sessionLimits()); err != nil {
			return err
		}
		s.Check(state.Ordinal == r.executed())
		r.vector, r.time, r.link, r.transfers.last = state.Vector, state.Time, state.Chain, state.Transfers
	}
	r.since = progress{int(s.Uint()), int(s.Uint())}
	r.checkpointed = s.Int()
	s.Flags(&r.transfers.wanted, &r.transfers.underway)
	r.blacklist = s.Set()
	for id := range s.Set().All() {
		r.met[id.Index()] = true
	}
	r.loadHeld(s)
	for i := range r.early {
		r.early[i] = s.Envelopes(0)
		s.Check(!slices.Contains(r.early[i], nil))
		for _, e := range r.early[i] {
			if e != nil {
				r.earlyBytes[i] += len(e.Raw)
			}
		}
	}
	return s.Done()
}

// loadHeld reads what is kept of executed ordinals for others.
func (r *Replica) loadHeld(s *section.Reader) {
	first := s.Uint()
	r.gone = s.Digest()
	s.Check(first > 0 && first <= r.executed()+1)
	if first == 0 || first > r.executed() {
		r.held.Advance(r.executed())
		return
	}
	r.held.Advance(first - 1)
	before, time := s.Vector(), int64(0)
	for o := first; o <= r.executed() && !s.Bad(); o++ {
		time += s.Int()
		at := executed{time: time, link: s.Digest(), before: before, eligible: r.order.Made(o)}
		at.bytes, at.proof = int(s.Uint()), int(s.Uint())
		s.Check(at.eligible != nil)
		*r.held.Make(o) = at
		r.heldBytes += at.bytes
		before = at.eligible
	}
}
