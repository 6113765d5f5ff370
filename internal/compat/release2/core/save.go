package core

import (
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/group"
)

// A replica remembers what binds it, and what it has received as long as that may count. Everything else serves
// efficiency: whom it has asked for what, what waits for a timer, how long ways take. That is lost at each start.

// version of the section of executed ordinals.
const version = 1

// WriteSections writes everything that a replica of release 2 has to remember. It is called between two steps.
func (r *Replica) WriteSections(w *section.Writer) {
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
		w.Envelopes(early)
	}
}
