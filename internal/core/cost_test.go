package core_test

import (
	"math"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// The history of an aged replica, and its window.
const (
	agedHistory = 2048
	agedWindow  = 128
	agedLane    = 32 * agedWindow // requests of r4 in the history
)

// aged is r3 with a full history, and what its inputs have cost.
type aged struct {
	*claim
	r    *core.Replica
	out  effect.Output
	base wire.Vector
	open []*wire.Envelope // proposals that are accepted and not ordered
}

// cost is what inputs have cost: slots looked up beyond those of as many ticks, and messages sent with their bytes.
type cost struct{ work, answers, bytes int }

// newAged executes so many ordinals. Each of the last 32 has a full window of requests of r4, the first of which has
// 1 MiB, and r4 says that it holds them all. A full window of ordinals is accepted beyond them.
func newAged(t *testing.T, ordinals uint64, adjust ...func(*core.Config)) *aged {
	a := &aged{claim: lanClaim(t, feature.Newest), base: make(wire.Vector, 4)}
	cfg := a.configs[2]
	cfg.Limits.History, cfg.Limits.RequestBytes, cfg.Limits.UpdateBytes = agedHistory, 1<<20, 1<<20
	for _, f := range adjust {
		f(&cfg)
	}
	var err error
	if a.r, err = core.New(cfg); err != nil {
		t.Fatal(err)
	}
	for o := uint64(1); o <= ordinals; o++ {
		m := a.proposal(1, o)
		if m.Base = a.base; o > ordinals-32 {
			a.preorderWindow(m)
		}
		a.order(m, a.hear)
	}
	for o := ordinals + 1; o <= ordinals+agedWindow; o++ {
		m := a.proposal(1, o)
		m.Base = a.base
		a.open = append(a.open, a.sign(1, m))
		a.hear(a.open[len(a.open)-1])
	}
	if s := a.r.Status(); s.Executed != ordinals || s.Lanes[3].Executed != agedLane || s.Proposed != ordinals+agedWindow {
		t.Fatalf("the replica is not as old as intended: %+v", s)
	}
	return a
}

// preorderWindow preorders the next window of requests of r4, and makes a proposal order them.
func (a *aged) preorderWindow(m *wire.PrePrepare) {
	ack, seq := &wire.PreorderAck{Incarnations: a.membership()}, a.base[3].Seq
	for range agedWindow {
		seq++
		request := &wire.PreorderRequest{Seq: seq}
		if seq == 1 {
			request.Updates = []wire.Update{{Client: wire.ClientID{1}, Seq: 1, Payload: make([]byte, 1<<20)}}
		}
		e := a.sign(4, request)
		a.hear(e)
		ack.Parts = append(ack.Parts, wire.AckPart{ID: ofR4(seq), Digest: e.Digest})
	}
	a.base = wire.Vector{{}, {}, {}, ofR4(seq).Position}
	for _, id := range []group.ID{1, 2, 4} {
		a.hear(a.sign(id, ack))
		m.Rows[id.Index()] = a.sign(id, &wire.Summary{Number: m.Ordinal, Vector: a.base})
	}
}

func ofR4(seq uint64) wire.PreorderID {
	return wire.PreorderID{Origin: 4, Position: wire.Position{Incarnation: 1, Seq: seq}}
}

// hear steps the replica with a message, or with a tick if it is nil.
func (a *aged) hear(e *wire.Envelope) {
	a.out.Reset()
	a.r.Step(a.now, core.Input{Message: e}, &a.out)
}

// measure begins a new Fetch interval, and gives the replica so many messages in it.
func (a *aged) measure(count int, message func(k uint64) *wire.Envelope) (c cost) {
	a.now += millis(20)
	a.hear(nil)
	for k := range uint64(count) {
		e, before := message(k), a.r.Visits()
		a.hear(e)
		for _, s := range a.out.Sends {
			if c.answers++; s.Signed != nil {
				c.bytes += len(s.Signed.Raw)
			} else {
				c.bytes += len(a.sign(3, s.Msg).Raw)
			}
		}
		between := a.r.Visits()
		a.hear(nil)
		c.work += int(between-before) - int(a.r.Visits()-between)
	}
	return c
}

func unknownDigests() *wire.Recall {
	m := &wire.Recall{Digests: make([]wire.Digest, core.MaxRecalls)}
	for i := range m.Digests {
		m.Digests[i][0] = byte(i + 1)
	}
	return m
}

// TestRecallOfUnknownDigestsIsCheap: the work for a RECALL that has no answer does not grow with the history.
func TestRecallOfUnknownDigestsIsCheap(t *testing.T) {
	t.Parallel()
	work := func(ordinals uint64) int {
		a := newAged(t, ordinals)
		return a.measure(1, func(uint64) *wire.Envelope { return a.sign(4, unknownDigests()) }).work
	}
	if young, old := work(512), work(agedHistory); old != young || old < 1 || old > 5*agedWindow {
		t.Errorf("a RECALL looks up %d slots after 512 ordinals, and %d with a full history", young, old)
	}
}

// TestCorrectRecallsAreAllAnswered: the most digests that a correct replica asks for in a view change, none of which
// is here, leave enough of its account for one more. Other peers' accounts are not touched when it is used up.
func TestCorrectRecallsAreAllAnswered(t *testing.T) {
	t.Parallel()
	a := newAged(t, 512)
	known := &wire.Recall{Digests: []wire.Digest{a.open[0].Digest}}
	for _, x := range []struct {
		misses  int
		asker   group.ID
		answers int
	}{{(agedWindow + 4*(1+2*agedWindow)) / core.MaxRecalls, 4, 1}, {200, 4, 0}, {200, 2, 1}} {
		c := a.measure(x.misses+1, func(k uint64) *wire.Envelope {
			if int(k) < x.misses {
				return a.sign(4, unknownDigests())
			}
			return a.sign(x.asker, known)
		})
		if c.answers != x.answers {
			t.Errorf("after %d RECALLs of r4, %s gets %d answers, want %d", x.misses, x.asker, c.answers, x.answers)
		}
	}
}

// flood is how many messages of one kind a peer sends in a Fetch interval.
const flood = 300

// costCase is an expensive message of a kind, by its number in the flood, and the most that the flood may cost.
type costCase struct {
	most    cost
	message func(k uint64) wire.Message
}

// requestCases are the kinds that ask for an answer. Their limits do not depend on the length of the flood.
func (a *aged) requestCases(view uint64) []costCase {
	const work, mib = 1<<16 + 1<<10, 1 << 20
	last, none := a.r.Status().Executed, make(wire.Vector, 4)
	wants := func(first uint64, digest wire.Digest) wire.Message {
		m := &wire.Fetch{}
		for seq := first; seq < first+64; seq++ {
			m.Wants = append(m.Wants, wire.Want{ID: ofR4(seq), Digest: digest})
		}
		return m
	}
	status := costCase{cost{work, 140, mib / 2}, func(uint64) wire.Message {
		return &wire.Status{View: 1, Installed: 1, Executed: last - 30, Help: true, Preorders: none, Held: none}
	}}
	return []costCase{
		{cost{work, 8, 5 * mib}, func(uint64) wire.Message { return &wire.Fetch{Wants: []wire.Want{{ID: ofR4(1)}}} }},
		{cost{work, 8192, mib}, func(k uint64) wire.Message { return wants(2+k%60*64, wire.Digest{}) }},
		{cost{work, 128, mib / 2}, func(uint64) wire.Message { return wants(2, wire.Digest{1}) }},
		{cost{work, 0, 0}, func(uint64) wire.Message { return unknownDigests() }},
		{cost{work, 300, mib}, func(uint64) wire.Message { return &wire.Recall{Digests: []wire.Digest{a.open[0].Digest}} }},
		status, status, // every other one is left to other replicas
		{cost{work, 6 * agedWindow, mib / 2}, func(k uint64) wire.Message { // each ordinal is resent once
			from := last - 4*agedWindow + k%20*wire.Spacing
			return &wire.SegmentAsk{From: from, To: from + wire.Spacing, Skip: math.MaxUint32}
		}},
		{cost{work, 600, mib + mib/8}, func(k uint64) wire.Message { return &wire.OutlineAsk{From: 32, To: last - k} }},
		{cost{work, 10, mib + mib/4}, func(k uint64) wire.Message {
			return &wire.SegmentAsk{From: last - 32, To: last, Skip: agedLane - 1 - uint32(k)}
		}},
		{cost{0, 16, 4096}, func(k uint64) wire.Message { return &wire.Ping{View: view, Seq: k + 1} }},
		{cost{0, 16, 4096}, func(k uint64) wire.Message { return &wire.Pong{View: view, Dest: 3, Seq: k%16 + 1} }},
	}
}

// orderingCases are the kinds of normal operation. Each may cost a few lookups for each element that it has.
func (a *aged) orderingCases(view uint64) []costCase {
	few, last := cost{8 * flood, 0, 0}, a.r.Status().Executed
	vote := func(k uint64) wire.Vote {
		return wire.Vote{View: view, Ordinal: last + 1 + k, Proposal: wire.Digest{1}, Incarnations: a.membership()}
	}
	acks, parts := &wire.PreorderAck{Incarnations: a.membership()}, &wire.Parts{}
	for seq := range uint64(512) {
		acks.Parts = append(acks.Parts, wire.AckPart{ID: ofR4(agedLane - 256 + seq)})
	}
	for seq := range uint64(wire.MaxParts) {
		parts.List = append(parts.List, wire.Part{ID: ofR4(agedLane + 1 + seq), Bytes: []byte{1}})
	}
	summary := func(k uint64) *wire.Summary { return &wire.Summary{Number: last + 1 + k, Vector: a.base} }
	checkpoint := func(k uint64) *wire.Checkpoint { return &wire.Checkpoint{Ordinal: math.MaxUint64 - flood + k} }
	recalls := cost{8 * flood, agedWindow, 1 << 15} // the voter is asked once for each ordinal
	return []costCase{
		{cost{16 * flood, 1, 1 << 13}, func(k uint64) wire.Message { return &wire.PreorderRequest{Seq: agedLane + 1 + k} }},
		{cost{2 * 512 * flood, 0, 0}, func(uint64) wire.Message { return acks }},
		{cost{4 * wire.MaxParts * flood, 0, 0}, func(uint64) wire.Message { return parts }},
		{few, func(k uint64) wire.Message { return summary(k) }},
		{few, func(k uint64) wire.Message {
			return &wire.SummaryMatrix{View: view, Rows: wire.Rows{3: a.sign(4, summary(k))}}
		}},
		{cost{16 * flood, agedWindow, 1 << 16}, func(k uint64) wire.Message { return a.proposal(4, last+1+k) }},
		{recalls, func(k uint64) wire.Message { return &wire.Prepare{Vote: vote(k)} }},
		{recalls, func(k uint64) wire.Message { return &wire.Commit{Vote: vote(k)} }},
		{few, func(k uint64) wire.Message {
			p := a.sign(1, a.proposal(1, k+1))
			return &wire.Certificate{PrePrepare: p, Commits: a.quorum(&wire.Commit{Vote: a.votes(p)})}
		}},
		{few, func(k uint64) wire.Message { return &wire.Evidence{First: a.open[0], Second: a.open[1]} }},
		{few, func(k uint64) wire.Message { return checkpoint(k) }},
		{few, func(k uint64) wire.Message {
			m := &wire.Checkpoint{Ordinal: 1}
			return &wire.CheckpointProof{Checkpoint: *m, Votes: a.quorum(m)}
		}},
		{few, func(k uint64) wire.Message { return &wire.Outline{From: k, To: k + 1, Links: []wire.Digest{{}}} }},
		{few, func(k uint64) wire.Message {
			return &wire.Segment{From: last, To: last + 1, Ordinals: []wire.SegmentOrdinal{{Eligible: a.base}}}
		}},
		{few, func(k uint64) wire.Message { return &wire.Clock{Time: int64(k)} }},
		{few, func(k uint64) wire.Message { return &wire.Abstain{View: view, Ordinal: k} }},
	}
}

// viewCases are the kinds of monitoring and view change. Each is answered at most once.
func (a *aged) viewCases(view uint64) []costCase {
	once, last := cost{8 * flood, 1, 1 << 10}, a.r.Status().Executed
	resolution := wire.Resolution{View: view, Members: group.SetOf(1, 2, 4), Base: last, Start: last + 1}
	proof := wire.StateProof{Resolution: resolution, Shares: a.quorum(&wire.StateShare{Resolution: resolution})}
	receipt := func(k uint64) wire.Receipt { return wire.Receipt{View: view, Origin: 4, Report: wire.Digest{byte(k)}} }
	vote := func(k uint64) wire.ReplayVote { return wire.ReplayVote{View: view, Replay: wire.Digest{byte(k)}} }
	old := &wire.Window{Resolution: wire.Resolution{View: 1, Members: group.SetOf(1, 2, 4), Start: agedWindow + 1},
		Bindings: make(wire.Bindings, agedWindow), Commits: a.quorum(&wire.ReplayCommit{})}
	var cases []costCase
	for _, message := range []func(k uint64) wire.Message{
		func(k uint64) wire.Message { return &wire.RoundTrip{View: view, Dest: 3, Nanos: flood - k} },
		func(k uint64) wire.Message { return &wire.Bound{View: view, Nanos: flood - k} },
		func(k uint64) wire.Message { return &wire.Turnaround{View: view, Number: k + 1, Nanos: k << 40} },
		func(k uint64) wire.Message { return &wire.NewLeader{View: view + 1 + k} },
		func(uint64) wire.Message {
			return &wire.NewLeaderProof{View: view, Votes: a.quorum(&wire.NewLeader{View: view})}
		},
		func(uint64) wire.Message { return &wire.Report{View: view, Executed: math.MaxUint64} },
		func(k uint64) wire.Message { return &wire.Echo{Receipt: receipt(k)} },
		func(k uint64) wire.Message { return &wire.Ready{Receipt: receipt(k)} },
		func(uint64) wire.Message { return &wire.StateList{View: view, Members: resolution.Members} },
		func(uint64) wire.Message { return &wire.StateShare{Resolution: resolution} },
		func(uint64) wire.Message { return &proof },
		func(uint64) wire.Message { return &wire.Replay{Proof: proof} },
		func(k uint64) wire.Message { return &wire.ReplayPrepare{ReplayVote: vote(k)} },
		func(k uint64) wire.Message { return &wire.ReplayCommit{ReplayVote: vote(k)} },
		func(uint64) wire.Message { return old },
	} {
		cases = append(cases, costCase{once, message})
	}
	return cases
}

// quorum is a message as each of the others signs it.
func (a *aged) quorum(m wire.Message) []*wire.Envelope {
	return []*wire.Envelope{a.sign(1, m), a.sign(2, m), a.sign(4, m)}
}

// TestAnswersAreLimitedInTime has a case for every kind of message. r4 floods a replica whose history and window are
// full with each for one Fetch interval: in normal operation, and during the change to a view that r4 leads.
// Work is the lookups in windows and histories. Other lists are bounded by n or a constant, and are not counted.
//
//make:test-slow
func TestAnswersAreLimitedInTime(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	a := newAged(t, agedHistory)
	for _, view := range []uint64{1, 4} {
		a.hear(a.sign(1, &wire.NewLeaderProof{View: view, Votes: a.quorum(&wire.NewLeader{View: view})}))
		if s := a.r.Status(); s.View != view || s.Installed != (view == 1) {
			t.Fatalf("the replica is in view %d, want %d", s.View, view)
		}
		var seen [wire.LastKind + 1]bool
		for _, x := range slices.Concat(a.requestCases(view), a.orderingCases(view), a.viewCases(view)) {
			kind := x.message(0).Kind()
			c := a.measure(flood, func(k uint64) *wire.Envelope { return a.sign(4, x.message(k)) })
			t.Logf("view %d, %s: %+v", view, kind, c)
			if seen[kind] = true; c.work > x.most.work || c.answers > x.most.answers || c.bytes > x.most.bytes {
				t.Errorf("view %d: %d of %s cost %+v, want at most %+v", view, flood, kind, c, x.most)
			}
		}
		for kind := wire.Kind(1); kind <= wire.LastKind; kind++ {
			if !seen[kind] {
				t.Errorf("%s has no case", kind)
			}
		}
	}
}
