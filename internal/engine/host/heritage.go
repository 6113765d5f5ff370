package host

import (
	"errors"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/group"
)

// Changes are those that a replica remembers.
type Changes interface {
	// Find is the change with this digest; nil if it is not here.
	Find(change [32]byte) *reconfig.Document
}

// inheritance is what a replica knows of the next epoch.
type inheritance struct {
	*reconfig.Ballot
	known Changes
	from  rules.Epoch
}

// Carry implements Succession.
func (s *inheritance) Carry(state *effect.State, change [32]byte) (*effect.State, error) {
	var d *reconfig.Document
	if s.known != nil {
		d = s.known.Find(change)
	}
	if d == nil {
		return nil, errors.New("this replica does not have the reconfiguration document")
	}
	return carry(state, s.from, d, change)
}

// Carry returns the state with which the next epoch would begin if a change ended this one at a state.
func (s *Shared) Carry(state *effect.State, d *reconfig.Document) (*effect.State, error) {
	return carry(state, s.epoch, d, d.Digest())
}

func carry(state *effect.State, from rules.Epoch, d *reconfig.Document, change [32]byte) (*effect.State, error) {
	to, err := rules.EpochOf(d.Change.Next)
	if err != nil {
		return nil, err
	}
	return rules.Carry(state, from, to, change)
}

// CarrySurvivors makes of the state that survivors had the one with which their epoch begins.
func CarrySurvivors(s *effect.State, d *reconfig.Document) (*effect.State, error) {
	form := d.Change.Survivors.Form
	g, err := group.New(form.F, form.K)
	if err != nil {
		return nil, err
	}
	to, err := rules.EpochOf(d.Change.Next)
	if err != nil {
		return nil, err
	}
	from := rules.Epoch{Number: d.Change.Epoch - 1, Rules: form.Rules, Group: g,
		Limits: core.Limits{Sessions: form.Sessions, SessionWindow: form.SessionWindow}}
	// Whoever has the same configuration has to have the same state, so that, and not the change, is in it.
	return rules.Carry(s, from, to, d.Change.Next.Digest())
}

// Ended is how an epoch has ended, or is about to, as a replica remembers it.
type Ended struct {
	Epoch uint32 `json:"epoch"`
	Ending
}

// Before is the ordinal after which an epoch begins: the cut of the one before. It is 0 if this is not how that ended,
// or nobody knows yet: then others have the state.
func (e Ended) Before(epoch uint32) uint64 {
	if e.Epoch+1 != epoch {
		return 0
	}
	return e.Cut
}

// Begins reports whether the core can be given anything: it has seen something of its epoch, or that is the first of
// the cluster. Otherwise it has to be given the state with which the epoch begins before anything else, with Fetched.
func (h *Host) Begins(first uint32) bool {
	executed, _, _ := h.core.Progress()
	return executed > 0 || h.cfg.Core.Epoch == first
}
