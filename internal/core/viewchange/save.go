package viewchange

import (
	"slices"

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
	w.Flags(s.active, s.prepared, s.committed, s.chose)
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
	if s.chose {
		w.Envelopes(s.proof.Shares)
		if s.proof.Sig != nil { // the message that a threshold signature is in
			w.Message(&wire.Replay{Proof: *s.proof})
		}
	}
	w.Envelope(s.replay)
	w.Envelopes(s.prepares)
	w.Envelopes(s.commits)
}

// Load makes the state of a replica that remembers a section. Of a change that is under way OnDelivered has to say next
// which reports were delivered.
func Load(cfg Config, executed uint64, from *section.Sections) (*State, error) {
	r, err := from.Of(section.ViewChange, version)
	if err != nil {
		return nil, err
	}
	s := New(r.Uint(), cfg)
	var active, prepared, committed, chose bool
	r.Flags(&active, &prepared, &committed, &chose)
	if m := section.Message[*wire.Report](r); m != nil {
		s.carried = m.Carried
	}
	if active {
		s.Start(s.view, executed)
		s.loadChange(r, chose)
	}
	s.prepared, s.committed, s.chose = prepared, committed, chose
	return s, r.Done()
}

func (s *State) loadChange(r *section.Reader, chose bool) {
	s.own, s.listed = r.Set(), r.Set()
	for range r.Count(1) {
		s.lists = append(s.lists, r.Set())
	}
	for range r.Count(1) {
		t := shares{list: r.ByReplica(wire.KindStateShare)}
		for i, e := range t.list {
			if e != nil {
				t.digest, t.signers = e.Msg.(*wire.StateShare).Resolution.Digest(), t.signers.With(e.Sender)
				s.shared[i]++
			}
		}
		s.shares = append(s.shares, t)
	}
	if s.proof = s.proven(); chose {
		s.proof = loadProof(r)
		r.Check(s.proof != nil)
	}
	if s.replay = r.Envelope(wire.KindReplay); s.replay != nil {
		s.chosen = s.replay.Msg.(*wire.Replay).Proof.Resolution.Digest()
	}
	s.prepares, s.commits = r.ByReplica(wire.KindReplayPrepare), r.ByReplica(wire.KindReplayCommit)
	r.Check(!slices.Contains(s.lists, 0))
}

// loadProof reads the proof that this replica has repeated as the leader; nil if there is none.
func loadProof(r *section.Reader) *wire.StateProof {
	if list := r.Envelopes(wire.KindStateShare); len(list) > 0 {
		r.Check(!slices.Contains(list, nil))
		if list[0] == nil {
			return nil
		}
		return &wire.StateProof{Resolution: list[0].Msg.(*wire.StateShare).Resolution, Shares: list}
	}
	if m := section.Message[*wire.Replay](r); m != nil {
		return &m.Proof
	}
	return nil
}
