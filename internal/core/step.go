package core

import (
	"cmp"
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// Step implements Machine: handle one input, then advance as far as that allows.
func (r *Replica) Step(now clock.Instant, in Input, out *effect.Output) {
	proofs := len(out.Evidence)
	r.notice(now, out)
	r.keepTime(now)
	r.ration(now)
	out.Known, out.Took, out.Tallied = in.Message != nil || in.Done != nil, nil, out.Tallied[:0]
	switch {
	case len(in.Submit) > 0:
		r.submit(in.Submit, out)
	case in.Resumed != nil:
		r.resume(now, in.Resumed, out)
	default:
		r.handle(now, in, out)
	}
	r.advance(now, out)
	r.convict(proofs, out)
	if len(out.Evidence) > proofs {
		out.Changed() // whom a message convicts has to be remembered, although it is of no other use
	}
	r.due = r.deadline()
}

// handle handles one input that is not a decision of somebody here.
func (r *Replica) handle(now clock.Instant, in Input, out *effect.Output) {
	switch {
	case in.Message != nil:
		r.receiveWithinBudget(now, in.Message, out)
		out.Known = out.Known || passing(in.Message.Kind)
	case in.Done != nil:
		r.finish(now, in.Done, out)
	case in.Transfer:
		r.transfers.want(now, r.cfg.Self, r.cfg.Wall)
	case in.Checkpointed != nil:
		r.checkpoints.Written(wire.Checkpoint{Ordinal: in.Checkpointed.Ordinal, Digest: in.Checkpointed.Digest}, out)
	case in.Restored != nil:
		r.jump(now, in.Restored, out)
	}
}

// passing reports whether messages of a kind serve efficiency alone: who starts again does without them.
func passing(k wire.Kind) bool {
	switch k {
	case wire.KindFetch, wire.KindStatus, wire.KindPing, wire.KindPong, wire.KindRoundTrip, wire.KindBound,
		wire.KindTurnaround, wire.KindRecall, wire.KindOutlineAsk, wire.KindOutline, wire.KindSegmentAsk, wire.KindSegment,
		wire.KindClock, wire.KindAbstain:
		return true
	}
	return false
}

// notice finds out that this replica itself stood still: it is stepped later than it asked to be.
func (r *Replica) notice(now clock.Instant, out *effect.Output) {
	first, late := r.now == 0, now.Sub(max(r.due, r.now))
	r.now = max(r.now, now)
	if !first && r.monitors() && late > r.cfg.Timing.Suspect.Check {
		if taken := r.suspect.Stalled(late); taken > 0 {
			out.Emit(trace.Event{Kind: trace.Stalled, Seq: uint64(taken.Milliseconds())})
		}
	}
}

// resume goes on after an absence.
func (r *Replica) resume(now clock.Instant, m *Resumed, out *effect.Output) {
	t := m.Timing
	r.cfg.Timing, r.cfg.Wall = t, m.Wall
	r.preorder.Resume(m.Wall, t.Request, t.Ack, t.Summary, t.Propose, t.Fetch, t.Retransmit)
	r.floor = clock.Ordered{} // instants before an absence say nothing about the time that has passed
	r.keepTime(now)
	r.order.Resume(t.Matrix, t.Propose, r.cfg.patience())
	if r.recon != nil {
		r.recon.SetWait(t.Recon)
	}
	r.checkpoints.Resume(t.Retransmit)
	r.suspect.Resume(now, suspectConfig(&r.cfg))
	r.catchup.Resume(t.Fetch)
	r.repeatAt, r.fillAt = now, now.Add(t.Retransmit)
	if m.Unclean {
		r.order.Abstain()
		if last := r.order.Abstains(); last != 0 {
			out.Emit(trace.Event{Kind: trace.Abstains, View: r.order.View(), Ordinal: last})
		}
	}
	r.reconsider(now, out)
}

// receive is the protocol's table of contents: which rule handles which message.
func (r *Replica) receive(now clock.Instant, env *wire.Envelope, out *effect.Output) {
	if !r.permits(env, out) {
		return
	}
	r.noteProgress(env, out)
	if r.keepEarly(env, out) {
		return
	}
	switch m := env.Msg.(type) {
	// Preordering (TDSC 2011 section 5.1).
	case *wire.PreorderRequest:
		r.preorder.OnRequest(now, env, out)
	case *wire.PreorderAck:
		r.preorder.OnAck(now, env, out)
	case *wire.Summary:
		r.preorder.OnSummary(env, out)
	case *wire.Fetch:
		r.onFetch(now, env, out)

	// Ordering (5.2).
	case *wire.SummaryMatrix:
		r.onMatrix(env, m, out)
	case *wire.PrePrepare:
		r.onProposal(now, env, m, out)
	case *wire.Clock:
		r.order.OnClock(env)
	case *wire.Abstain:
		r.order.OnAbstain(m)
	case *wire.Prepare:
		r.order.OnPrepare(now, env, out)
	case *wire.Commit:
		r.order.OnCommit(now, env, out)
	case *wire.Certificate:
		if r.order.OnCertificate(now, env, out) {
			out.Changed()
			r.adopt(m.PrePrepare.Msg.(*wire.PrePrepare).Rows, out)
		}

	// Reconciliation (5.3).
	case *wire.Parts:
		r.onParts(now, env, out)

	// Catching up.
	case *wire.OutlineAsk:
		r.catchup.OnOutlineAsk(now, env, historyServer{r}, out)
	case *wire.Outline:
		r.catchup.OnOutline(now, env, out)
	case *wire.SegmentAsk:
		r.onSegmentAsk(now, env, m, out)
	case *wire.Segment:
		r.catchup.OnSegment(now, env, r.preorder, out)

	// Helping others on, and telling on them.
	case *wire.Checkpoint:
		r.checkpoints.OnVote(now, env, out)
	case *wire.CheckpointProof:
		r.checkpoints.OnProof(env, out)
	case *wire.Status:
		r.onStatus(now, env, m, out)
	case *wire.Evidence:
		r.onEvidence(m, out)
	case *wire.Recall:
		r.onRecall(now, env, m, out)
	case *wire.Window:
		r.onWindow(now, env, m, out)

	default:
		r.receiveView(now, env, out)
	}
}

// receiveView is the second half of the table: how a leader is judged and replaced.
func (r *Replica) receiveView(now clock.Instant, env *wire.Envelope, out *effect.Output) {
	switch env.Msg.(type) {
	// Suspect-leader (5.4).
	case *wire.Ping:
		r.suspect.OnPing(now, env, out)
	case *wire.Pong:
		r.suspect.OnPong(now, env, out)
	case *wire.RoundTrip:
		r.suspect.OnRoundTrip(env)
	case *wire.Bound:
		r.suspect.OnBound(env)
	case *wire.Turnaround:
		r.suspect.OnTurnaround(env)

	// Leader election (A.2).
	case *wire.NewLeader:
		r.elect(now, r.election.OnVote(env, out), out)
	case *wire.NewLeaderProof:
		r.elect(now, r.election.OnProof(env), out)

	// View change (A.3).
	case *wire.Report:
		r.delivered(r.reports.OnReport(env, out), out)
	case *wire.Echo:
		r.delivered(r.reports.OnEcho(env, out), out)
	case *wire.Ready:
		r.delivered(r.reports.OnReady(env, out), out)
	case *wire.StateList:
		r.change.OnList(env, out)
	case *wire.StateShare:
		if r.change.OnShare(env, out) {
			r.suspect.Proof(now)
		}
	case *wire.StateProof:
		r.change.OnProof(env, out)
	case *wire.Replay:
		if r.change.OnReplay(env, out) {
			r.suspect.Replayed(now)
		}
	case *wire.ReplayPrepare:
		r.change.OnReplayPrepare(env, out)
	case *wire.ReplayCommit:
		r.change.OnReplayCommit(env, out)
	}
}

// permits is the gate that every message passes: it must come from the sender's current incarnation in this epoch.
func (r *Replica) permits(env *wire.Envelope, out *effect.Output) bool {
	if !r.cfg.Group.Has(env.Sender) || env.Epoch != r.cfg.Epoch || env.Incarnation != r.cfg.Incarnations[env.Sender.Index()] {
		out.Emit(trace.Event{Kind: trace.Dropped, Peer: env.Sender, Reason: "another epoch or incarnation"})
		return false
	}
	return true
}

// onProposal handles a PRE-PREPARE: of this view, or of an earlier one that the change of views needs.
func (r *Replica) onProposal(now clock.Instant, env *wire.Envelope, m *wire.PrePrepare, out *effect.Output) {
	needed := m.View < r.order.View() && slices.Contains(r.change.Missing(), env.Digest)
	if needed && r.order.Keep(now, env, out) || r.order.OnPrePrepare(now, env, out) {
		out.Changed()
		if own := m.Rows[r.cfg.Self.Index()]; own != nil {
			r.preorder.Proposed(own.Msg.(*wire.Summary))
		}
		r.adopt(m.Rows, out)
	}
}

// onMatrix: the leader adopts every row that is newer than its own (5.4).
// From rules 7 on every replica does, because peers forward the rows that have opened an acknowledgement window.
func (r *Replica) onMatrix(env *wire.Envelope, m *wire.SummaryMatrix, out *effect.Output) {
	if !feature.Rates.In(r.cfg.Rules) && (m.View != r.order.View() || r.order.Leader() != r.cfg.Self) {
		out.Emit(trace.Event{Kind: trace.Dropped, Peer: env.Sender, View: m.View, Reason: "matrix for another leader"})
		return
	}
	r.adopt(m.Rows, out)
}

// adopt treats every row of a matrix as a summary received from its signer.
func (r *Replica) adopt(rows wire.Rows, out *effect.Output) {
	for _, row := range rows {
		if row != nil {
			r.preorder.OnSummary(row, out)
		}
	}
}

// submit queues or refuses each batch of a list.
func (r *Replica) submit(updates []wire.Update, out *effect.Output) {
	out.Took = updates
	for at, batch := range wire.Batches(updates) {
		switch took, all := r.submitBatch(batch, out), len(out.Took) == len(updates); {
		case took && !all:
			out.Took = append(out.Took, batch...)
		case !took && all:
			out.Took = slices.Clone(updates[:at])
		}
	}
}

// submitBatch queues a batch of which any member can still take effect, and reports whether it did. Execution drops the
// other members: without them the signature would not verify, and no peer would acknowledge this origin again.
func (r *Replica) submitBatch(batch wire.Batch, out *effect.Output) bool {
	var refusal effect.Why
	if slices.ContainsFunc(batch, func(u wire.Update) bool { return r.sessions.Executed(u.Client, u.Seq) == 0 }) {
		if refusal = r.preorder.Submit(batch); refusal == 0 {
			return true
		}
	}
	for i := range batch {
		u := &batch[i]
		why := cmp.Or(r.sessions.Executed(u.Client, u.Seq), refusal)
		out.Refused = append(out.Refused, effect.Refusal{Client: u.Client, Seq: u.Seq, Why: why})
	}
	return false
}
