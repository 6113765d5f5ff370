package generate

import (
	"cmp"
	"math"
	"math/bits"
	"reflect"
	"slices"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// repair makes the fields of a struct agree with each other after one has changed, so that the decoder accepts it.
// Lists of votes get all the signatures that the generator has or can make; the verifier may still find too few.
func (g *Generator) repair(v reflect.Value) {
	part := v.Addr().Interface()
	if u, ok := part.(*wire.Update); ok && !u.TransferPoint() {
		g.SignUpdate(u)
		return
	}
	if g.raw {
		return
	}
	switch m := part.(type) {
	case *wire.Update:
		*m = wire.Update{}
	case *wire.PreorderRequest:
		if g.Wire.NamedBytes == 0 {
			m.NotBefore = 0
		}
	case *wire.PrePrepare:
		g.repairProposal(m)
	case *wire.Certificate:
		g.repairCertificate(m)
	case *wire.Evidence:
		g.repairEvidence(m)
	case *wire.Proof:
		m.Count = min(max(m.Count, 1), wire.MaxBatch)
		m.Index, m.Path = min(m.Index, m.Count-1), sized(m.Path, bits.Len8(m.Count-1))
	case *wire.Part:
		m.Length = min(m.Length, uint32(g.Wire.MaxFrame(wire.KindPreorderRequest)))
		m.Path = sized(m.Path, bits.Len(uint(g.Group.N()-1)))
		m.Bytes = sized(m.Bytes, (int(m.Length)+g.Wire.Enough-1)/g.Wire.Enough)
		m.Root = wire.PartRoot(g.Self.Index(), m.Length, m.Bytes, m.Path)
	case *wire.CheckpointProof:
		m.Votes = g.votes(&wire.Checkpoint{Ordinal: m.Ordinal, Digest: m.Digest})
	case *wire.OutlineAsk:
		g.span(&m.From, &m.To, uint64(g.Wire.Links-1)*wire.Spacing)
	case *wire.Outline:
		g.span(&m.From, &m.To, uint64(g.Wire.Links-1)*wire.Spacing)
		m.Links = sized(m.Links, wire.Links(m.From, m.To))
	case *wire.SegmentAsk:
		g.span(&m.From, &m.To, wire.Spacing)
	case *wire.Segment:
		g.span(&m.From, &m.To, wire.Spacing)
		if v := reflect.ValueOf(&m.Ordinals).Elem(); uint64(v.Len()) != m.To-m.From {
			g.resize(v, "Ordinals", int(m.To-m.From))
		}
	case *wire.SegmentRequest:
		g.repairSegmentRequest(m)
	default:
		g.repairViewChange(m)
	}
}

// repairViewChange is repair for leader election and view change.
func (g *Generator) repairViewChange(m any) {
	switch m := m.(type) {
	case *wire.NewLeaderProof:
		m.Votes = g.votes(&wire.NewLeader{View: m.View})
	case *wire.Resolution:
		g.span(&m.Base, &m.Start, uint64(g.Wire.Window)+1)
	case *wire.StateShare:
		if !g.Wire.Threshold || !oneIn(g.Source, 4) {
			m.Share = nil // signing adds the right one
		}
	case *wire.StateProof:
		if m.Shares = nil; !g.Wire.Threshold || m.Sig == nil {
			m.Shares, m.Sig = g.votes(&wire.StateShare{Resolution: m.Resolution}), nil
		}
	case *wire.Window:
		m.Commits = g.votes(&wire.ReplayCommit{ReplayVote: g.bind(&m.Resolution, &m.Bindings)})
	case *wire.Carried:
		m.Prepares = g.votes(&wire.ReplayPrepare{ReplayVote: g.bind(&m.Resolution, &m.Bindings)})
	case *wire.Prepared:
		m.Prepares = slices.DeleteFunc(g.votes(&wire.Prepare{Vote: m.Vote}), func(e *wire.Envelope) bool {
			return e.Sender == g.Group.Leader(m.Vote.View)
		})
	case *wire.Report:
		if m.Carried != nil && m.Carried.Resolution.View >= m.View {
			m.Carried = nil
		}
		last := m.Executed
		m.Prepared = slices.DeleteFunc(slices.Clone(m.Prepared), func(p wire.Prepared) bool {
			v := p.Vote
			if v.Ordinal <= last || v.Ordinal-m.Executed > uint64(g.Wire.Window) || v.View >= m.View {
				return true
			}
			last = v.Ordinal
			return false
		})
	}
}

// repairProposal usually moves a proposal to the nearest view that the replica leads, and keeps only those offers and
// clocks that are of the right kind.
func (g *Generator) repairProposal(m *wire.PrePrepare) {
	step := uint64(1)
	if m.View > math.MaxUint64-group.MaxReplicas {
		step = math.MaxUint64
	}
	if m.View == 0 || g.Group.Leader(m.View) != g.Self && !oneIn(g.Source, 8) {
		for m.View += step; g.Group.Leader(m.View) != g.Self; m.View += step {
		}
	}
	m.Offers = g.ofKind(m.Offers, wire.KindPreorderRequest)
	m.Offers = slices.DeleteFunc(m.Offers, func(e *wire.Envelope) bool {
		return !e.Msg.(*wire.PreorderRequest).Offered()
	})
	if m.Clocks = bySigner(g.ofKind(m.Clocks, wire.KindClock)); len(m.Offers) == 0 {
		m.Clocks = nil
	}
}

// repairCertificate gives a certificate a proposal, and the COMMITs for it.
func (g *Generator) repairCertificate(m *wire.Certificate) {
	if m.PrePrepare == nil || m.PrePrepare.Kind != wire.KindPrePrepare {
		m.PrePrepare = g.embedded(wire.KindPrePrepare, 0)
	}
	if m.Commits = nil; m.PrePrepare != nil {
		p := m.PrePrepare.Msg.(*wire.PrePrepare)
		m.Commits = g.votes(&wire.Commit{Vote: wire.Vote{View: p.View, Ordinal: p.Ordinal,
			Proposal: m.PrePrepare.Digest, Incarnations: p.Incarnations}})
	}
}

// repairEvidence pairs two messages of one kind and signer, or a RECON with a request that it names.
func (g *Generator) repairEvidence(m *wire.Evidence) {
	kinds := []wire.Kind{wire.KindPreorderRequest, wire.KindSummary, wire.KindPrePrepare, wire.KindReplay,
		wire.KindCheckpoint, wire.KindPart}
	if m.First == nil || !slices.Contains(kinds, m.First.Kind) {
		if m.First = g.embedded(pick(g.Source, kinds...), 0); m.First == nil {
			return
		}
	}
	if parts, ok := m.First.Msg.(*wire.Parts); ok {
		m.Second = g.observedIf(wire.KindPreorderRequest, func(e *wire.Envelope) bool { return parts.Of(e) != nil })
	} else if e := m.Second; e == nil || e.Kind != m.First.Kind || e.Sender != m.First.Sender {
		m.Second = g.mutatedEnvelope(m.First)
	}
}

// repairSegmentRequest gives a SEGMENT a request. That has no signature, so it is often forged, header included.
func (g *Generator) repairSegmentRequest(m *wire.SegmentRequest) {
	if m.Request != nil && m.Request.Kind != wire.KindPreorderRequest {
		m.Request = g.embedded(wire.KindPreorderRequest, 0)
	}
	if e := m.Request; e != nil && oneIn(g.Source, 2) {
		h, request := e.Header, e.Msg
		if oneIn(g.Source, 2) {
			g.mutate(reflect.ValueOf(pick[any](g.Source, &h.Sender, &h.Incarnation)).Elem(), "Incarnation")
		} else {
			request = g.mutated(request)
		}
		m.Request = wire.NewEnvelope(h, request)
	}
}

// ofKind returns a copy of a list in which messages of another kind are replaced or left out.
func (g *Generator) ofKind(list []*wire.Envelope, kind wire.Kind) (all []*wire.Envelope) {
	for _, e := range list[:min(len(list), wire.MaxOffers)] {
		if e == nil || e.Kind != kind {
			e = g.embedded(kind, 0)
		}
		if e != nil {
			all = append(all, e)
		}
	}
	return all
}

// votes returns the observed messages that say the same as m, and m under every key of the generator. Sometimes it
// leaves one out.
func (g *Generator) votes(m wire.Message) []*wire.Envelope {
	list := g.matching(m.Kind(), func(e *wire.Envelope) bool {
		if share, ok := e.Msg.(*wire.StateShare); ok { // each signer has another share
			return share.Resolution == m.(*wire.StateShare).Resolution
		}
		return reflect.DeepEqual(e.Msg, m)
	})
	if g.decode(m) != nil {
		for id := range g.Keys.All() {
			list = append(list, g.Sign(id, m))
		}
	}
	if list = bySigner(list); len(list) > 1 && oneIn(g.Source, 4) {
		i := g.Source.IntN(len(list))
		list = slices.Delete(list, i, i+1)
	}
	return list
}

// bySigner sorts a list in place and keeps one message of each signer.
func bySigner(list []*wire.Envelope) []*wire.Envelope {
	slices.SortStableFunc(list, func(a, b *wire.Envelope) int { return cmp.Compare(a.Sender, b.Sender) })
	return slices.CompactFunc(list, func(a, b *wire.Envelope) bool { return a.Sender == b.Sender })
}

// bind makes a resolution and its bindings agree, and returns the vote for them.
func (g *Generator) bind(r *wire.Resolution, bindings *wire.Bindings) wire.ReplayVote {
	g.span(&r.Base, &r.Start, uint64(g.Wire.Window)+1)
	*bindings = sized(*bindings, int(r.Start-r.Base-1))
	r.Window = bindings.Digest(g.Epoch, r.View, r.Base)
	return wire.ReplayVote{View: r.View, Replay: r.Digest()}
}

// span moves one end of a range, if that is needed to make its length 1 to most.
func (g *Generator) span(from, to *uint64, most uint64) {
	if *from < *to && *to-*from <= most {
		return
	}
	length := pick(g.Source, 1, 1, min(2, most), most)
	if *to > 0 && (*from == math.MaxUint64 || oneIn(g.Source, 2)) {
		*from = *to - min(length, *to)
		return
	}
	*from = min(*from, math.MaxUint64-1)
	*to = *from + min(length, math.MaxUint64-*from)
}

// sized returns a copy of a list that is cut, or padded with zeros, to a length.
func sized[S ~[]E, E any](list S, length int) S {
	other := make(S, length)
	copy(other, list)
	return other
}
