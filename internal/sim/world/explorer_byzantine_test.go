package world

import (
	"fmt"
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// The explorer's Byzantine replica runs a correct core. A start state lets it withhold messages, and a deviation
// replaces one of its messages by a validly signed false one.

// forged marks an event with a message that the explorer has made up. It is not withheld, and not forged again.
const forged = 1

// byzantineSigns signs a message with the Byzantine replica's key.
func (s *schedule) byzantineSigns(m wire.Message) *wire.Envelope {
	env := s.nodes[s.start.byzantine.Index()].Sign([]effect.Send{{Msg: m}})[0]
	s.ledger.said(env)
	return env
}

// withheld reports whether an event is a message that the Byzantine replica does not send. It also collects the shares
// that the Byzantine replica receives.
func (s *schedule) withheld(e *kernel.Event) bool {
	if e.Kind != kernel.Arrive || e.From == e.Node {
		return false
	}
	if e.Node == s.start.byzantine && e.Env.Kind == wire.KindStateShare {
		s.shares = append(s.shares, e.Env)
	}
	return e.From == s.start.byzantine && e.Arg != forged && s.withholds != nil && s.withholds(e)
}

// resignation is the option of a Byzantine leader to end its view whenever it receives a message.
func (s *schedule) resignation(e *kernel.Event) []option {
	if s.nodes[e.Node.Index()].status().Leader != e.Node {
		return nil
	}
	return []option{{"the Byzantine leader votes against itself", func() { s.handle(e); s.resign() }}}
}

// resign lets the Byzantine replica vote for the next view. If it leads, all correct replicas follow.
func (s *schedule) resign() {
	id := s.start.byzantine
	s.byzantineSends(s.plan.group.Others(id), &wire.NewLeader{View: s.nodes[id.Index()].status().View + 1}, hop)
}

// forgeries are the options to send a receiver a false message instead of the true one. A leader's message may also be
// followed by the false one, before any peer has passed the true one on.
func (s *schedule) forgeries(e *kernel.Event) (options []option) {
	if e.Env.Sender != e.From || e.Arg == forged {
		return nil
	}
	to := group.SetOf(e.Node)
	for _, m := range s.falsified(e.Env.Msg) {
		options = append(options, option{fmt.Sprintf("it is replaced by false variant %d", len(options)),
			func() { s.byzantineSends(to, m, 0) }})
		if k := m.Kind(); k == wire.KindPrePrepare || k == wire.KindReplay {
			options = append(options, option{fmt.Sprintf("it is followed by false variant %d", len(options)),
				func() { s.handle(e); s.byzantineSends(to, m, hop/2) }})
		}
	}
	return options
}

// falsified lists the false variants of a message.
func (s *schedule) falsified(m wire.Message) []wire.Message {
	switch m := m.(type) {
	case *wire.PrePrepare:
		earlier := *m
		earlier.Ordinal = max(1, m.Ordinal-1)
		return []wire.Message{conflicting(m), &earlier}
	case *wire.Prepare:
		return []wire.Message{&wire.Prepare{Vote: s.otherVote(m.Vote)}}
	case *wire.Commit:
		return []wire.Message{&wire.Commit{Vote: s.otherVote(m.Vote)}}
	case *wire.Report:
		return []wire.Message{&wire.Report{View: m.View}, &wire.Report{View: m.View, Executed: m.Executed + 1}}
	case *wire.StateList:
		return s.otherLists(m)
	case *wire.StateShare:
		other := *m
		other.Resolution.Window[0]++
		return []wire.Message{&other}
	case *wire.Replay:
		return s.otherReplays(m)
	case *wire.ReplayPrepare:
		other := *m
		other.Replay[0]++
		return []wire.Message{&other}
	case *wire.ReplayCommit:
		other := *m
		other.Replay[0]++
		return []wire.Message{&other}
	}
	return nil
}

// conflicting is a proposal for the same view and ordinal that orders nothing.
func conflicting(m *wire.PrePrepare) *wire.PrePrepare {
	other := *m
	other.Rows, other.Offers, other.Clocks = make(wire.Rows, len(m.Rows)), nil, nil
	return &other
}

// otherVote is a vote for the proposal that conflicts with the one of a vote.
func (s *schedule) otherVote(v wire.Vote) wire.Vote {
	if p := s.ledger.byDigest[v.Proposal]; p != nil {
		v.Proposal = wire.NewEnvelope(s.setup.Shared.Header(s.plan.group.Leader(v.View)), conflicting(p.msg)).Digest
	}
	return v
}

// otherLists are the lists of all other quorums, and one list that is too short.
func (s *schedule) otherLists(m *wire.StateList) []wire.Message {
	all := s.plan.group.All()
	lists := []wire.Message{&wire.StateList{View: m.View, Members: group.SetOf(s.start.byzantine, probeOrigin)}}
	for id := range all.All() {
		if members := all.Without(id); members != m.Members {
			lists = append(lists, &wire.StateList{View: m.View, Members: members})
		}
	}
	return lists
}

// otherReplays are the REPLAYs of all other resolutions that enough correct replicas have signed to make a quorum with
// the Byzantine one.
func (s *schedule) otherReplays(m *wire.Replay) (replays []wire.Message) {
	seen := []wire.Resolution{m.Proof.Resolution}
	for _, first := range s.shares {
		r := first.Msg.(*wire.StateShare).Resolution
		if r.View != m.Proof.Resolution.View || slices.Contains(seen, r) {
			continue
		}
		seen = append(seen, r)
		shares := make([]*wire.Envelope, s.plan.group.N())
		for _, share := range append(s.shares, s.byzantineSigns(&wire.StateShare{Resolution: r})) {
			if share.Msg.(*wire.StateShare).Resolution == r {
				shares[share.Sender.Index()] = share
			}
		}
		shares = slices.DeleteFunc(shares, func(e *wire.Envelope) bool { return e == nil })
		if quorum := s.plan.group.Quorum(); len(shares) >= quorum {
			replays = append(replays, &wire.Replay{Proof: wire.StateProof{Resolution: r, Shares: shares[:quorum]}})
		}
	}
	return replays
}
