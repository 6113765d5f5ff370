package core

import (
	"cmp"
	"crypto/sha256"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// slice is how many ordinals one step executes at most; the rest follows in the next steps, so that TIMELY input comes
// in between.
const slice = 16

// execute delivers ordered ordinals, each once everything that it makes eligible is preordered here. It reports whether
// it delivered any.
func (r *Replica) execute(now clock.Instant, out *effect.Output) bool {
	r.unsliced = false
	if out.Past {
		return r.executeAgain(now, out)
	}
	for done := 0; ; done++ {
		o := r.next(now, out)
		if o == nil {
			return done > 0
		}
		if done == cmp.Or(r.cfg.Pacing.Slice, slice) {
			r.unsliced = true
			return true
		}
		if r.deliver(o, out); r.since == (progress{}) || r.single {
			r.unsliced = true // the checkpoint is of the state after this step
			return true
		}
	}
}

// executeAgain delivers as many ordinals as the step of an earlier life did that the replica is being reminded of.
func (r *Replica) executeAgain(now clock.Instant, out *effect.Output) (some bool) {
	for ; r.past != nil && r.past.executed > 0; r.past.executed-- {
		o := r.next(now, out)
		if o == nil {
			break
		}
		r.deliver(o, out)
		some = true
	}
	return some
}

// ordinal is the next ordinal to execute.
type ordinal struct {
	time     int64
	eligible wire.Vector
	requests []*wire.Envelope // those between the execution vector and eligible: origins ascending, then sequence numbers (5.2)
	named    []*wire.Envelope // those of them that the proposal brought
	learned  bool             // from what others told: it is not ordered here, and its requests have no proofs
	bytes    int              // what is kept of it beside the requests, about
}

// next is the next ordinal if it can be executed: it is ordered and everything that it makes eligible is preordered
// here, or others told it. Nil if it cannot.
func (r *Replica) next(now clock.Instant, out *effect.Output) *ordinal {
	if r.wasTold() {
		return r.learned(out)
	}
	proposal, eligible, ok := r.order.Next()
	if !ok {
		return r.learned(out)
	}
	x := order.Extension{ByRows: eligible}
	if proposal != nil && len(proposal.Msg.(*wire.PrePrepare).Offers) > 0 {
		x = r.order.Extend(r.vector, proposal.Msg.(*wire.PrePrepare))
	}
	if missing, ready := r.preorder.Ready(x.ByRows); !ready {
		if o := r.learned(out); o != nil {
			return o
		}
		r.preorder.Hurry(now, r.order.Due())
		if next := r.executed() + 1; r.waiting != next {
			r.waiting = next
			out.Emit(trace.Event{Kind: trace.Waiting, Ordinal: next, Origin: missing.Origin, Seq: missing.Seq})
		}
		return nil
	}
	o := &ordinal{time: r.time, eligible: eligible, named: x.Named}
	if proposal != nil { // otherwise a view change bound it to nothing
		o.time = order.TimeOf(r.cfg.Group, proposal.Msg.(*wire.PrePrepare), r.time)
		o.bytes = len(proposal.Raw) + 512*r.cfg.Group.Quorum()
	}
	for i := range eligible {
		for seq := r.vector[i].Seq + 1; seq <= x.ByRows[i].Seq; seq++ {
			o.requests = append(o.requests, r.preorder.Request(group.FromIndex(i), seq))
		}
		for _, e := range x.Named {
			if e.Sender.Index() == i {
				o.requests = append(o.requests, e)
			}
		}
	}
	return o
}

// Recycle returns the memory of an earlier Delivery.Updates, which the caller has cleared and no longer uses.
func (r *Replica) Recycle(updates []wire.Update) {
	if cap(updates) > cap(r.spare) {
		r.spare = updates[:0]
	}
}

// allocateUpdates returns an empty slice with room for count updates.
func (r *Replica) allocateUpdates(count int) (updates []wire.Update) {
	if count == 0 || count > cap(r.spare) {
		return make([]wire.Update, 0, count)
	}
	updates, r.spare = r.spare, nil
	return updates
}

// deliver executes the next ordinal: its requests in order, and their updates as packed. Updates that took effect
// before are left out; if nothing is left it is a no-op.
func (r *Replica) deliver(o *ordinal, out *effect.Output) {
	number, bytes := r.executed()+1, 512+o.bytes
	segment := 16 + 4*len(o.eligible) // about the ordinal's size in a SEGMENT
	r.time = o.time
	d := effect.Delivery{Ordinal: number, Time: r.time}
	digests, updates := make([]wire.Digest, len(o.requests)), 0
	own := 0 // of these, of own clients
	for _, request := range o.requests {
		some := len(request.Msg.(*wire.PreorderRequest).Updates)
		if updates += some; request.Sender == r.cfg.Self {
			own += some
		}
	}
	d.Updates, d.Origins = r.allocateUpdates(updates), make([]group.ID, 0, updates)
	var shared inlined
	for k, request := range o.requests {
		bytes += len(request.Content) + 768
		segment += len(request.Content) + len(request.Digest)
		digests[k] = request.Digest
		r.since.bytes += len(request.Content)
		before := len(d.Updates)
		r.take(request, &d, out)
		if took := len(d.Updates) - before; took > 0 {
			d.Packs = append(d.Packs, effect.Pack{Updates: took, Bytes: len(request.Content)})
			shared.add(o, request, &d)
		}
	}
	shared.detach(o, &d)
	if o.learned {
		out.Told = append(out.Told, o.told(number, digests))
		r.preorder.Learn(o.requests, out)
		r.order.Learn(o.eligible)
		r.catchup.Took()
	} else {
		r.preorder.Named(o.named, out)
		r.order.MarkExecuted()
	}
	r.preorder.Executed(r.now, o.eligible, own)
	if r.recon != nil {
		r.recon.Executed(o.eligible)
	}
	r.link = effect.Link(r.link, number, r.time, o.eligible, digests)
	*r.held.Make(number) = executed{bytes: bytes, proof: o.bytes, time: r.time, link: r.link, before: r.vector, eligible: o.eligible}
	r.heldBytes += bytes
	r.catchup.Grew(segment)
	r.vector = o.eligible
	r.since.ordinals++
	d.State = r.checkpoint(&d)
	r.beatAt = r.nextBeat(r.now)
	r.collect(out)
	out.Deliver = append(out.Deliver, d)
	out.Emit(trace.Event{Kind: trace.Executed, Ordinal: number, Seq: uint64(len(d.Updates))})
}

// told is an ordinal as others told it, with this number.
func (o *ordinal) told(number uint64, digests []wire.Digest) effect.Told {
	m := wire.SegmentOrdinal{Time: o.time, Eligible: o.eligible}
	for k, request := range o.requests {
		m.Requests = append(m.Requests, wire.SegmentRequest{Digest: digests[k], Request: wire.WithoutProof(request)})
	}
	return effect.Told{Number: number, SegmentOrdinal: m}
}

// progress is what was executed since a checkpoint was due.
type progress struct{ ordinals, bytes int }

// EndBy says which updates end the epoch: a checkpoint is due right after one. The answer depends on nothing but the
// update and the time of its ordinal, and is the same at all replicas.
func (r *Replica) EndBy(decides func(u *wire.Update, ordered int64) bool) { r.decides = decides }

// Certificates says which updates are reconfiguration certificates, valid or not, for the end of this epoch.
func (r *Replica) Certificates(claims func(payload []byte) bool) { r.claims = claims }

// isCertificate reports whether an update is such a certificate, under rules that count only the first of a request.
func (r *Replica) isCertificate(payload []byte) bool {
	return feature.ChargedWork.In(r.cfg.Rules) && r.claims != nil && r.claims(payload)
}

// ends reports whether the epoch ends by an update of an ordinal.
func (r *Replica) ends(d *effect.Delivery) bool {
	for k := range d.Updates {
		if r.decides != nil && r.decides(&d.Updates[k], d.Time) {
			return true
		}
	}
	return false
}

// checkpoint is the state to be kept if a checkpoint is due after an ordinal. What was executed decides that, so it is
// due at the same ordinals everywhere.
func (r *Replica) checkpoint(d *effect.Delivery) *effect.State {
	overdue := r.overdue() || r.ends(d) || r.requested(d)
	if !overdue && (!r.filled() || r.postponed(d.Ordinal)) {
		return nil
	}
	r.since, r.checkpointed = progress{}, r.time
	return r.State()
}

// take adds the updates of a request that take effect to a delivery. Transfer points that do not leave no trace.
//
// An update that only its origin has no room for is refused by the origin alone. Others may still introduce it, and a
// client that heard a refusal from all would believe that it will never be executed.
func (r *Replica) take(request *wire.Envelope, d *effect.Delivery, out *effect.Output) {
	m, certificates := request.Msg.(*wire.PreorderRequest), 0
	for k := range m.Updates {
		u := &m.Updates[k]
		certificate := r.isCertificate(u.Payload)
		if certificate {
			certificates++
		}
		if m.Offered() && r.needsFreshTime(u, r.time) {
			if request.Sender == r.cfg.Self { // its clock is wrong, too
				out.Refused = append(out.Refused, effect.Refusal{Client: u.Client, Seq: u.Seq, Why: effect.Expired})
			}
			continue
		}
		if u.TransferPoint() {
			if r.transfers.execute(r.now, request.Sender, r.cfg.Self, r.time) {
				d.Updates, d.Origins = append(d.Updates, *u), append(d.Origins, request.Sender)
			}
			continue
		}
		claims := feature.SharedKeys.In(r.cfg.Rules) && claim.Is(u.Seq, u.Payload)
		if claims && r.sessions.Obstructed(u.Client, u.Seq) {
			d.Dropped = append(d.Dropped, effect.Refusal{Client: u.Client, Seq: u.Seq, Why: effect.Unavailable})
			continue
		}
		if why := r.sessions.Execute(request.Sender, u.Client, u.Seq, r.time); why != 0 {
			refusal := effect.Refusal{Client: u.Client, Seq: u.Seq, Why: why}
			if why != effect.Crowded {
				d.Dropped = append(d.Dropped, refusal)
			} else if request.Sender == r.cfg.Self {
				out.Refused = append(out.Refused, refusal)
			}
			continue
		}
		if claims {
			d.Claims = append(d.Claims, effect.Claim{Client: u.Client, Seq: u.Seq, Payload: sha256.Sum256(u.Payload)})
			continue
		}
		d.Updates = append(d.Updates, *u)
		d.Origins = append(d.Origins, request.Sender)
		if certificate && certificates > 1 { // only the first is verified
			d.Updates[len(d.Updates)-1].Verdict = wire.InvalidVotes
		}
	}
}

// collect forgets the oldest executed ordinals, and their requests, beyond what is kept for peers that are behind. The
// last one always stays: later ones build on what it made eligible. What was executed after the stable checkpoint stays
// too, for whoever goes on from there, unless a new one does not become stable for far too long.
func (r *Replica) collect(out *effect.Output) {
	last := r.order.Collected()
	executed := r.executed()
	r.unprove(executed)
	first := last
	for last+1 < executed && r.excess(last, executed) {
		last++
		r.heldBytes -= r.held.At(last).bytes
		r.gone = r.held.At(last).link
	}
	if last == first {
		return
	}
	r.held.Advance(last)
	r.preorder.Collect(r.order.Collect(last))
	out.Emit(trace.Event{Kind: trace.Collected, Ordinal: last})
}

// proofs is for how many view windows executed ordinals are kept with what proves them, which is most of what small
// ones take.
const proofs = 4

// unprove forgets what proves the ordinal that is now too old for it.
func (r *Replica) unprove(executed uint64) {
	if kept := uint64(proofs * ViewWindow(r.cfg.Limits)); executed > kept {
		if at := r.held.At(executed - kept); at != nil {
			r.order.Unprove(executed - kept)
			r.heldBytes -= at.proof
			at.bytes, at.proof = at.bytes-at.proof, 0
		}
	}
}

// excess reports whether the ordinal after last is more than has to be kept.
//
// Nobody else may have executed the last view window of ordinals: of the Q replicas that ordered them f may be faulty,
// and the others may lack the COMMITs. What all wait for is then here alone. So it stays, whatever its bytes, until a
// checkpoint after it is stable, which f+1 correct replicas have. It reaches back far enough: f+k+1 correct replicas
// took part in ordering the newest ordinal, so they lack no more than a view window, and with them everybody gets on.
func (r *Replica) excess(last, executed uint64) bool {
	l, held, bytes := &r.cfg.Limits, executed-last, r.cfg.Limits.HistoryBytes
	if last < r.checkpoints.Stable().Ordinal {
		return held > uint64(l.History) || r.heldBytes > bytes
	}
	if l.CheckpointOrdinals+l.CheckpointBytes > 0 {
		bytes += 4 * max(l.CheckpointBytes, l.HistoryBytes)
	}
	return held > uint64(Kept(*l)) || held > uint64(ViewWindow(*l)) && r.heldBytes > bytes
}

// Kept is how many executed ordinals are kept at most: the history, and what was executed since the stable checkpoint,
// which is as much as four checkpoints are apart or, where their distance is only one of bytes, four times the history;
// a view window in any case.
func Kept(l Limits) int {
	most := l.History
	switch {
	case l.CheckpointOrdinals > 0:
		most += 4 * l.CheckpointOrdinals
	case l.CheckpointBytes > 0:
		most *= 5
	}
	return max(most, ViewWindow(l))
}
