package membership

import (
	"bytes"
	"errors"
	"io/fs"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// Peers drop old documents, and new members never had them. All of them keep the rosters, by which a returning replica
// can skip those epochs (docs/spec/succession.md).

// traceLooks is for how many looks a skip waits for documents that are still downloading, or lack their witnesses. The
// replica prefers documents, because it can pass them on.
const traceLooks = 20

// skip returns the change that began a later epoch, if more than f peers lack the documents that lead there; or nil.
func (m *Member) skip() *reconfig.Document {
	epoch, lacking, mayTrace := m.cfg.Cluster.Epoch, 0, m.awaits(AskChain)
	var sources []Peer
	for _, p := range m.others {
		p.Key = ""
		switch a := m.ask(Question{Topic: AskChain, To: p, Epoch: epoch}); {
		case a == nil:
		case a.next != nil:
			mayTrace = true
		default:
			if lacking++; a.judged { // it has shown later changes
				sources = append(sources, p)
			}
		}
	}
	if lacking <= m.group.F() || mayTrace && m.stuck < traceLooks || m.self.Replaying ||
		len(m.cfg.Changes.After(epoch)) > 0 {
		return nil
	}
	for _, p := range sources {
		s := m.skipOffered(p)
		if s == nil || !s.Confirm(func(r config.Replica) succession.Chain { return m.ledgerOf(r, s.Roster.Epoch) }) {
			continue
		}
		kept, ok := m.lineage(p, s.Roster, &s.Document.Change.Next).Kept(m.mayAwaitAdmission())
		if ok && m.self.Executed <= kept {
			m.cfg.Changes.Skip(&m.cfg.Cluster, s.Document, kept)
			return s.Document
		}
	}
	return nil
}

// skipOffered returns the newest epoch that a peer proves by signed rosters, if this replica is a member of it; or nil.
func (m *Member) skipOffered(source Peer) *succession.Skip {
	anchor := &m.cfg.Cluster
	proof := m.ask(m.newestRoster(source))
	if proof == nil || len(proof.Rosters) == 0 {
		return nil
	}
	epoch := proof.Rosters[len(proof.Rosters)-1].Epoch
	d := m.ask(Question{Topic: AskNext, To: source, Epoch: epoch - 1}).first(epoch)
	if d != nil && !proof.judged {
		proof.judged = true
		operators, err := m.cfg.Operators()
		if (err == nil || errors.Is(err, fs.ErrNotExist)) && slices.ContainsFunc(d.Change.Next.Replicas, m.isSelf) {
			proof.skip = succession.SkipTo(anchor, operators, proof.Rosters, d)
		}
	}
	return proof.skip
}

// newestRoster asks for signed rosters that lead from the replica's epoch to that of a peer.
func (m *Member) newestRoster(source Peer) Question {
	return Question{Topic: AskRosters, To: source, Trusted: string(succession.MembersOf(&m.cfg.Cluster).Encode())}
}

func (m *Member) isSelf(r config.Replica) bool {
	self, _ := m.cfg.Cluster.Replica(m.cfg.Self)
	return bytes.Equal(r.Permanent(), self.Permanent())
}

// ledgerOf returns the rosters that another member shows for the window that ends with an epoch.
func (m *Member) ledgerOf(r config.Replica, to uint32) succession.Chain {
	if m.isSelf(r) {
		return nil
	}
	if a := m.ask(Question{Topic: AskLedger, To: peerOf(&r), Epoch: to}); a != nil {
		return a.Rosters
	}
	return nil
}

// lineage continues to read the rosters before a confirmed epoch. Each source of such epochs has its own lineage, so
// that a Byzantine one cannot restart the others.
func (m *Member) lineage(source Peer, last succession.Roster, members *config.Cluster) *succession.Lineage {
	l := succession.LineageTo(&m.cfg.Cluster, last, m.lineages[source])
	m.lineages[source] = l
	l.Read(func(id int, to uint32) succession.Chain {
		r, _ := members.Replica(id)
		return m.ledgerOf(r, to)
	})
	return l
}

// inLineage reports whether the rosters confirm a.Changes[i], in a chain whose last change is established.
func (m *Member) inLineage(source Peer, a *Answer, i int) bool {
	if a.named == nil {
		a.named, a.last = make([]bool, len(a.Changes)), succession.RosterAfter(a.Changes[len(a.Changes)-1])
		a.operators, _ = m.cfg.Operators() // without them, the chain has no change that needs them
	}
	a.named[i] = a.named[i] || m.lineage(source, a.last, a.next).Names(a.Changes[i], a.operators)
	return a.named[i]
}
