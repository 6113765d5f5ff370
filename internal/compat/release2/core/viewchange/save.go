package viewchange

import (
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/wire"
)

// version of the section of the view change.
const version = 1

// Save writes what has to be remembered: what this replica has committed to last, and everything of a change that is
// under way but the reports, which their broadcast remembers.
func (s *State) Save(w *section.Writer) {
	w.Begin(section.ViewChange, version)
	defer w.End()
	w.Uint(s.view)
	w.Flags(s.active, s.prepared, s.committed, s.chose())
	if s.carried == nil {
		w.Message(nil)
	} else { // a report is the message that such a thing is in
		w.Message(&wire.Report{View: s.carried.Resolution.View + 1, Carried: s.carried})
	}
	if !s.active {
		return
	}
	w.Set(s.own)
	w.Set(s.listed)
	w.Count(len(s.lists))
	for _, list := range s.lists {
		w.Set(list)
	}
	w.Count(len(s.shares))
	for k := range s.shares {
		w.Envelopes(s.shares[k].list)
	}
	if s.chose() {
		w.Envelopes(s.proof.Shares)
		if s.proof.Sig != nil { // the message that a threshold signature is in
			w.Message(&wire.Replay{Proof: *s.proof})
		}
	}
	w.Envelope(s.replay)
	w.Envelopes(s.prepares)
	w.Envelopes(s.commits)
}

// chose reports whether this replica has repeated the proof as the leader: it does so at once.
func (s *State) chose() bool {
	return s.active && s.proof != nil && s.cfg.Group.Leader(s.view) == s.cfg.Self
}
