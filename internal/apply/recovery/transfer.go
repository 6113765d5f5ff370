package recovery

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/state/transfer"
)

// A checkpoint can take longer to fetch and restore than the peers keep the updates after it. The replica therefore
// spools those, and computes the next checkpoint that it needs instead of fetching it (docs/spec/recovery.md).

// Transfer is the part of a Plan that the epoch's fetcher carries out.
type Transfer struct {
	Fetch transfer.Target // zero: no transfer is needed
	// First, unless it is zero, is fetched instead for as long as the peers have it.
	First transfer.Target
	Hold  transfer.Hold
	Spool SpoolStep
	Delay Delay
}

// SpoolStep is what becomes of the spool.
type SpoolStep uint8

// The steps.
const (
	KeepSpool   SpoolStep = iota
	StartSpool            // after Transfers.Head
	DropSpool             // it is of no use
	FinishSpool           // the replica has caught up
)

// Delay says why a recovery does not end.
type Delay uint8

// The reasons.
const (
	NoDelay      Delay = iota
	ShortHistory       // the peers discard their history before the replica has caught up from a checkpoint
	SlowReplay         // the application executes the spool more slowly than it grows
)

// patience is how many rounds or setbacks of a recovery are ordinary.
const patience = 3

// pace measures whether a recovery gains on the cluster.
type pace struct {
	rounds   int    // checkpoints that were restored for a replay, or computed by one
	setbacks int    // goals in a row that were further away than the one before
	gap      uint64 // ordinals to the goal when that was chosen
	base     uint64
}

func (p *pace) restore(base uint64) {
	if p.base != 0 {
		p.rounds++
	}
	p.base, p.setbacks, p.gap = base, 0, 0
}

func (p *pace) approach(previous, goal, at uint64) {
	if goal == previous {
		return
	}
	p.setbacks++
	if goal-at < p.gap || at == previous {
		p.setbacks = 0
	}
	p.gap = goal - at
}

func (p *pace) delay() Delay {
	switch {
	case p.setbacks > patience:
		return SlowReplay
	case p.rounds >= patience:
		return ShortHistory
	}
	return NoDelay
}

// canReplay reports whether the application can compute checkpoints now.
func (m *Machine) canReplay(f *Facts) bool {
	return f.Application.Way == app.EnginesWay && !f.Application.Detached && !m.differed && m.source != broken
}

// need returns the checkpoint that the replica lacks; zero if there is none. The core comes first, because its
// checkpoint serves the application too.
func (m *Machine) need(f *Facts) transfer.Target {
	t, busy := f.Transfers.CoreNeeds, m.call.Kind == Install || m.source == broken || f.Application.State == Unknown
	if t.Ordinal == 0 && !busy && m.fetches(f) && !m.continues(f) {
		t = f.reachable()
		s, newest := &f.Transfers.Spool, f.newest()
		if m.source == fromSpool && s.Phase != NoSpool && s.Base.Ordinal < newest.Ordinal && newest.Ordinal <= f.Stream.Last {
			t = newest // a replay continues until a later one is in reach
		}
	}
	if n := len(f.Leased); n > 0 && f.Leased[n-1].Ordinal >= t.Ordinal && t != f.Transfers.CoreNeeds {
		return transfer.Target{}
	}
	return t
}

// replayGoal returns the checkpoint that the application is to compute from the spool; zero if there is none.
func (m *Machine) replayGoal(f *Facts) transfer.Target {
	s := &f.Transfers.Spool
	open := s.Phase == SpoolRunning || s.Phase == SpoolFailed && m.source == fromSpool
	if !open || !s.Stored || s.Base.Ordinal == m.refused || !m.canReplay(f) {
		return transfer.Target{}
	}
	current := m.source == matched && m.descent == f.Trust.condemnations
	if current && m.goal.Ordinal > s.Base.Ordinal && m.goal.Ordinal == f.Transfers.Fetching {
		return m.goal // it is being stored; replaying further would cost a Restore
	}
	t := m.need(f)
	installed := m.source == fromStream && m.goal == t && m.at >= t.Ordinal // the fetcher has yet to report that
	if t.Ordinal > s.Base.Ordinal && !installed {
		return t
	}
	return transfer.Target{}
}

// replay returns the next step towards a goal.
func (m *Machine) replay(f *Facts, goal transfer.Target) (Phase, Call) {
	base := f.Transfers.Spool.Base
	descends := m.source == fromStream && m.sound(f) ||
		(m.source == fromSpool || m.source == matched) && m.descent == f.Trust.condemnations
	switch {
	case !descends || f.Application.State != Current || m.at < base.Ordinal || m.at > goal.Ordinal:
		return Installing, Call{InstallBase, base, Replace}
	case m.at < goal.Ordinal:
		return Replaying, Call{Kind: Replay, Target: goal}
	case f.Transfers.Head == goal && (m.source != matched || m.goal != goal):
		return Matching, Call{Kind: Match, Target: goal}
	}
	return Matching, Call{}
}

// transfer plans the fetcher's work. p has the phase and its call.
func (m *Machine) transfer(f *Facts, p *Plan) Transfer {
	s, goal := &f.Transfers.Spool, m.replayGoal(f)
	t := Transfer{Fetch: m.need(f), Spool: m.spoolStep(f, p), Delay: m.pace.delay()}
	switch {
	case m.call.Kind == Match:
		t.Fetch, t.Hold = m.call.Target, transfer.Assembling
	case p.Phase == Matching && m.source == matched && m.goal == goal:
		t.Fetch = goal
	case p.Phase == Matching:
		t.Fetch, t.Hold = goal, transfer.Assembling
	case goal.Ordinal != 0 || s.Phase == SpoolConfirming:
		t.Fetch = transfer.Target{}
	case s.Phase != NoSpool && t.Spool == KeepSpool && !s.Stored && t.Fetch.Ordinal != 0:
		t.First = s.Base
		if s.Lagging {
			t.Hold = transfer.Paused
		}
	}
	return t
}

// spoolStep decides whether there is a spool.
func (m *Machine) spoolStep(f *Facts, p *Plan) SpoolStep {
	s, need := &f.Transfers.Spool, m.need(f)
	later := s.Stored && need.Ordinal > s.Base.Ordinal
	passed := need.Ordinal == 0 && f.Stream.Last >= s.Known
	switch head := f.Transfers.Head.Ordinal; {
	case s.Phase == NoSpool && head != 0 && head != s.Base.Ordinal && m.canReplay(f):
		return StartSpool
	case s.Phase == NoSpool || s.Phase == SpoolConfirming:
		return KeepSpool
	case s.Base.Ordinal == m.refused || m.source == broken,
		s.Phase == SpoolFailed && m.replayGoal(f).Ordinal == 0,                           // no replay is using what it has
		!s.Stored && f.Transfers.Fetching != 0 && f.Transfers.Fetching != s.Base.Ordinal, // the peers have removed the base
		later && s.Phase == SpoolWaiting,                                                 // another transfer is quick
		later && !m.canReplay(f),                                                         // the core must not wait for an application that is down
		passed && !m.canReplay(f),                                                        // it would grow for as long as that is down
		need.Ordinal != 0 && need.Ordinal < s.Base.Ordinal && m.source != fromSpool:      // it leads to no older checkpoint
		return DropSpool
	case passed && p.Phase == Following && m.at >= s.Known:
		return FinishSpool
	}
	return KeepSpool
}
