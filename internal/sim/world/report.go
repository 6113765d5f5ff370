package world

import (
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
)

// Report corresponds to the public type sim.Report, which documents the fields.
type Report struct {
	Seed                   uint64
	World                  string
	Violation              *check.Violation
	Default                bool
	Converged              bool
	Accepted, Judged       int
	Held                   int
	Slowest, Bound         time.Duration
	Closest                [4]float64
	Changes                int
	Allowed                int
	Nested                 bool
	Peaceful               bool
	Starved                bool
	Stalled                int
	Events                 uint64
	Virtual                time.Duration
	Ordinals               int
	Updates                int
	Restarts               int
	Images                 int
	Drops                  int
	Reborn                 int
	Views                  uint64
	Rebound                int
	Refused                uint64
	Away                   time.Duration
	Back                   time.Duration
	BackMost               time.Duration
	CaughtUp               int
	Checkpoints, Transfers int
	Stable                 uint64
	Repair                 Repair
	Forged                 uint64
	Hash                   uint64
}

// Replay is the command that shows this world again, event by event.
func (r *Report) Replay() string { return Replay(r.Seed, false) }

// Replay is the command that shows the world of a seed, event by event.
func Replay(seed uint64, realSignatures bool) string {
	command := fmt.Sprintf("prime sim --seeds %d-%d --trace", seed, seed)
	if realSignatures {
		command += " --real-signatures"
	}
	return command
}

func (w *world) report() Report {
	h := &w.calm.held
	r := Report{
		Seed: w.options.Seed, World: w.plan.String(), Violation: w.violation, Default: w.isDefault(),
		Converged: w.calm.stage == resting || w.calm.stage == winding && w.demands(),
		Accepted:  h.accepted, Judged: h.judged, Held: h.count, Slowest: h.slowest, Bound: h.allowed, Closest: h.closest,
		Changes: h.replaced, Allowed: 2*w.plan.group.F() + w.plan.group.K(), Nested: w.nested,
		Peaceful: w.peaceful(), Stalled: len(h.frozen), Starved: w.calm.starved,
		Events: w.events, Virtual: time.Duration(w.now), Ordinals: len(w.history.ordinals), Updates: len(w.history.done),
		Restarts: w.restarts, Images: w.images, Drops: w.drops, Reborn: w.reborn,
		Views: w.views.highest(), Rebound: w.views.bound(), Refused: w.refusals, Forged: w.refusedFrames,
		Hash: w.hash, Repair: w.repaired(), CaughtUp: w.history.learnt,
		Checkpoints: len(w.checkpoints.made), Transfers: w.checkpoints.transfers,
		Stable: slices.Max(w.checkpoints.stable),
	}
	if a := &w.plan.absence; a.who != 0 {
		r.Away, r.Back, r.BackMost = w.plan.stormEnd.Sub(a.from), a.took, w.plan.back()
	}
	return r
}

// String describes a plan in one line.
func (p *plan) String() string {
	s := p.group.String()
	for i := range p.replicas {
		r := &p.replicas[i]
		for _, name := range r.attacks {
			s += fmt.Sprintf(", %s %s", group.FromIndex(i), name)
		}
		if r.crash != clock.Never {
			s += fmt.Sprintf(", %s crashes", group.FromIndex(i))
		}
	}
	if p.mixed {
		s += ", " + p.mixture()
	} else if p.disks != nil {
		s += ", durable"
	}
	if p.secure {
		s += ", secure"
	}
	if a := p.absence.who; a != 0 {
		s += fmt.Sprintf(", %s has an outage", a)
	}
	if p.threshold {
		s += ", threshold proofs"
	}
	if p.limits.CheckpointOrdinals > 0 {
		s += fmt.Sprintf(", checkpoints every %d", p.limits.CheckpointOrdinals)
	}
	if !p.judged {
		s += ", no leader monitoring"
	}
	return s
}

// print writes to the trace, if there is one.
func (w *world) print(format string, args ...any) {
	if w.options.Trace != nil {
		fmt.Fprintf(w.options.Trace, format, args...)
	}
}

// note writes one line of the trace.
func (w *world) note(at clock.Instant, what string, who, from group.ID, env *wire.Envelope) {
	if w.options.Trace == nil {
		return
	}
	line := fmt.Sprintf("%-14v ", time.Duration(at))
	if who != 0 {
		line += who.String() + " "
	}
	line += what
	if env != nil {
		line += " " + describe(env)
	}
	if from != 0 {
		line += " from " + from.String()
	}
	w.print("%s\n", line)
}

// describe is a message in one line.
func describe(env *wire.Envelope) string {
	s := fmt.Sprintf("%s of %s", env.Kind, env.Sender)
	switch m := env.Msg.(type) {
	case *wire.PreorderRequest:
		return s + fmt.Sprintf(" seq=%d updates=%d digest=%s", m.Seq, len(m.Updates), env.Digest)
	case *wire.PreorderAck:
		for _, part := range m.Parts[:min(len(m.Parts), 8)] {
			s += fmt.Sprintf(" %s/%d=%s", part.ID.Origin, part.ID.Seq, part.Digest)
			if part.Certified {
				s += "!"
			}
		}
		return s
	case *wire.Summary:
		return s + fmt.Sprintf(" number=%d vector=%s", m.Number, seqs(m.Vector))
	case *wire.SummaryMatrix:
		return s + rowSeqs(m.Rows)
	case *wire.PrePrepare:
		return s + fmt.Sprintf(" view=%d ordinal=%d digest=%s base=%s", m.View, m.Ordinal, env.Digest, seqs(m.Base)) + rowSeqs(m.Rows)
	case *wire.Prepare:
		return s + fmt.Sprintf(" view=%d ordinal=%d proposal=%s", m.View, m.Ordinal, m.Proposal)
	case *wire.Commit:
		return s + fmt.Sprintf(" view=%d ordinal=%d proposal=%s", m.View, m.Ordinal, m.Proposal)
	case *wire.Fetch:
		for _, want := range m.Wants[:min(len(m.Wants), 8)] {
			s += fmt.Sprintf(" %s/%d", want.ID.Origin, want.ID.Seq)
		}
		return s
	case *wire.Status:
		return s + fmt.Sprintf(" view=%d executed=%d oldest=%d preordered=%s held=%s", m.View, m.Executed, m.Oldest, seqs(m.Preorders), seqs(m.Held))
	case *wire.OutlineAsk:
		return s + fmt.Sprintf(" after=%d to=%d", m.From, m.To)
	case *wire.Outline:
		return s + fmt.Sprintf(" after=%d to=%d links=%v", m.From, m.To, m.Links)
	case *wire.SegmentAsk:
		return s + fmt.Sprintf(" after=%d to=%d skip=%d", m.From, m.To, m.Skip)
	case *wire.Segment:
		return s + fmt.Sprintf(" after=%d to=%d before=%s", m.From, m.To, m.Before)
	case *wire.Certificate:
		return s + " for " + describe(m.PrePrepare)
	case *wire.Evidence:
		return s + " against " + describe(m.First)
	}
	return s
}

func seqs(v wire.Vector) string {
	all := make([]uint64, len(v))
	for i, p := range v {
		all[i] = p.Seq
	}
	return fmt.Sprint(all)
}

func rowSeqs(rows wire.Rows) string {
	s := " rows"
	for _, row := range rows {
		if row == nil {
			s += " -"
		} else if m, ok := row.Msg.(*wire.Summary); ok {
			s += " " + seqs(m.Vector)
		}
	}
	return s
}
