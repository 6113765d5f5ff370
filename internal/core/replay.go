package core

import (
	"fmt"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A replica that starts again is reminded of its earlier lives, step by step. It takes messages as it did then, and
// decides nothing: what it decided is a fact, whatever program decided it. Only Step decides.

// Facts is what a step has led to and nobody can derive again, or not for certain.
type Facts struct {
	Introduced []preorder.Introduced
	Said       []wire.Message  // everything else that the replica said to itself too; all promises are among it
	Told       []effect.Told   // ordinals that were executed because others told them
	Convicted  []wire.Evidence // what followed from parts of requests, which are not put together again
	Executed   int             // how many ordinals were executed
	Met        group.Set       // replicas of which something came for the first time
}

// Unfounded says what a replica promised although it does not have what that rests on. It could not keep its word.
type Unfounded string

// Error implements error.
func (u Unfounded) Error() string {
	return "this replica does not have what its own word rests on: " + string(u)
}

// Replay reminds the replica of a step of an earlier life. The output has what was executed then, and in Sends what was
// said, to be signed again if that never came back; nothing else of it is of use.
func (r *Replica) Replay(now clock.Instant, in Input, f *Facts, out *effect.Output) error {
	out.Past = true
	r.now, r.past = max(r.now, now), &past{f.Told, f.Executed}
	defer func() { r.past = nil }()
	proofs, known := len(out.Evidence), len(out.Sends)
	switch {
	case len(in.Submit) > 0:
		r.preorder.Take(in.Submit)
	case in.Resumed != nil:
		r.cfg.Timing, r.cfg.Wall = in.Resumed.Timing, in.Resumed.Wall
		r.preorder.Calendar(in.Resumed.Wall)
		if in.Resumed.Unclean {
			r.order.Abstain()
		}
	default:
		r.handle(r.now, in, out)
	}
	r.follow(r.now, out)
	if left := r.past.executed; left > 0 {
		return Unfounded(fmt.Sprintf("it executed %d more ordinals after ordinal %d", left, r.executed()))
	}
	clear(out.Sends[known:])
	out.Sends = out.Sends[:known]
	out.Evidence = append(out.Evidence, f.Convicted...)
	r.convict(proofs, out)
	out.Sends = out.Sends[:known]
	return r.remind(f, out)
}

// follow does what became possible, and decides nothing.
func (r *Replica) follow(now clock.Instant, out *effect.Output) {
	r.suspect.Past(now)
	r.advanceOrder(now, out)
	r.proceed(now, out)
	if w := r.change.Window(); w != nil {
		r.install(now, w, out)
		r.proceed(now, out)
	}
	r.awaitChosen(now)
	if r.cfg.Check {
		r.check()
	}
}

// awaitChosen makes ordering accept the missing proposals of earlier views that the leader's REPLAY binds.
func (r *Replica) awaitChosen(now clock.Instant) {
	if w := r.change.Chosen(); w != nil {
		r.order.Await(now, w)
	}
}

// remind takes what the replica said as it was.
func (r *Replica) remind(f *Facts, out *effect.Output) error {
	for id := range f.Met.All() {
		r.met[id.Index()] = true
	}
	for _, i := range f.Introduced {
		m, ok := r.preorder.RequestSent(i)
		if !ok {
			return Unfounded(fmt.Sprintf("its request %d", i.Seq))
		}
		// If none is wanted any more, this step executed an earlier one.
		r.transfers.underway = r.transfers.underway || i.Transfer && r.transfers.wanted
		r.say(m, out)
	}
	for _, m := range f.Said {
		m, ok := r.sent(m)
		if !ok {
			return Unfounded("a " + m.Kind().String())
		}
		r.say(m, out)
	}
	return nil
}

// say puts a message into the output that the replica said to everybody.
func (r *Replica) say(m wire.Message, out *effect.Output) {
	class := wire.Bounded
	switch m.Kind() {
	case wire.KindPrePrepare, wire.KindReplay:
		class = wire.Timely
	}
	out.Sends = append(out.Sends, effect.Send{To: r.cfg.Group.All(), Class: class, Msg: m})
}

// sent takes a message as sent. It returns what has to be signed if that has not left, and whether what it rests on is
// here.
func (r *Replica) sent(m wire.Message) (again wire.Message, ok bool) {
	switch m := m.(type) {
	case *wire.PreorderAck:
		return m, r.preorder.AckSent(m)
	case *wire.Summary:
		return m, r.preorder.SummarySent(m)
	case *wire.PrePrepare:
		return m, r.order.ProposalSent(m)
	case *wire.Prepare:
		return m, r.order.PrepareSent(&m.Vote)
	case *wire.Commit:
		return m, r.order.CommitSent(&m.Vote)
	case *wire.Turnaround:
		return m, r.suspect.TurnaroundSent(r.now, m)
	case *wire.NewLeader:
		return m, r.election.VoteSent(m)
	case *wire.Report:
		return m, r.reports.ReportSent(m)
	case *wire.Echo:
		return m, r.reports.EchoSent(&m.Receipt)
	case *wire.Ready:
		return m, r.reports.ReadySent(&m.Receipt)
	case *wire.StateList:
		return m, r.change.ListSent(m)
	case *wire.Replay:
		return r.change.ReplaySent(m)
	case *wire.ReplayPrepare:
		return m, r.change.PrepareSent(&m.ReplayVote)
	case *wire.ReplayCommit:
		return m, r.change.CommitSent(&m.ReplayVote)
	}
	return m, true // a share, a checkpoint, and what is said of round trips follow from what is here
}

// Again is what has to be signed if the replica's REPLAY has not left.
func (r *Replica) Again(m *wire.Replay) *wire.Replay {
	again, _ := r.change.ReplaySent(m)
	return again
}

// reconsider decides everything that is due and was not decided when it became so: an earlier program may have had
// other rules of deciding.
func (r *Replica) reconsider(now clock.Instant, out *effect.Output) {
	r.order.Reconsider(out)
	if r.change.Active() {
		if !r.reports.Reported() && !r.change.Committed() {
			r.reports.Report(r.report(), out)
		}
		r.reports.Reconsider(out)
		for _, report := range r.reports.Delivered() {
			r.delivered(report, out)
		}
		r.change.Reconsider(out)
	}
	r.checkpoints.Reconsider(out)
}
