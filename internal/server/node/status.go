package node

import (
	"encoding/hex"
	"time"

	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/build"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/transport"
)

// Status describes a replica for operators and scripts. Lists are never nil. Replica ids are 1..n.
type Status struct {
	Replica      int     `json:"replica"`
	Version      string  `json:"version"`            // of the program
	Revision     string  `json:"revision"`           // of its source, or "unknown"
	State        string  `json:"state"`              // see Node.State
	Excluded     string  `json:"excluded,omitempty"` // why the others order nothing that this replica introduces; empty: they do
	View         uint64  `json:"view"`
	Leader       int     `json:"leader"`
	Installed    bool    `json:"installed"`    // the view is; otherwise it is being changed
	ViewChanges  uint64  `json:"view_changes"` // views that this replica has installed since it started
	Cluster      string  `json:"cluster"`      // its name
	Address      string  `json:"address"`      // by which peers know this replica
	Epoch        uint32  `json:"epoch"`
	Ordinal      uint64  `json:"ordinal"`       // last one in the stream of records
	Delivered    uint64  `json:"delivered"`     // records since ordinal 1 of the epoch, no-ops included
	StreamDigest string  `json:"stream_digest"` // SHA-256 chain over all records up to Ordinal, in hex
	Oldest       uint64  `json:"oldest"`        // oldest ordinal that watchers can still read
	Connected    int     `json:"connected"`     // replicas that this one is connected to, itself included
	UptimeS      float64 `json:"uptime_s"`
	// Troubles are non-fatal problems of the host, such as low disk space.
	Troubles []health.Trouble `json:"troubles"`
	// Connections says how full each connection limit is.
	Connections []health.Connections `json:"connections"`
	// Restored is the backup with which the cluster began; nil if there was none, or the replica has joined later.
	Restored *reconfig.Restored `json:"restored,omitempty"`

	Application Application       `json:"application"`
	Peers       []transport.Peer  `json:"peers"`
	Lanes       []Lane            `json:"lanes"`
	Executed    uint64            `json:"executed"` // last ordinal that the protocol core has executed
	Ordered     uint64            `json:"ordered"`  // last ordinal of the gap-free prefix that is ordered
	Proposed    uint64            `json:"proposed"` // highest ordinal with a proposal
	Sessions    int               `json:"sessions"`
	Blacklist   []int             `json:"blacklist"` // replicas proven faulty
	Judgement   Judgement         `json:"judgement"`
	Storage     Storage           `json:"storage"`
	Repair      Repair            `json:"repair"`
	CatchUp     CatchUp           `json:"catch_up"`
	Checkpoints checkpoints.Stats `json:"checkpoints"`
	// Votes says why checkpoints do not become stable; nil while they do.
	Votes     *CheckpointVotes  `json:"checkpoint_votes,omitempty"`
	Transfer  transfer.Progress `json:"transfer"` // of the state of others, if this replica lacks it
	Queues    Queues            `json:"queues"`
	Counters  Counters          `json:"counters"`
	Ages      Ages              `json:"ages"`
	Updates   Updates           `json:"updates"`
	Admission admission.Status  `json:"admission"`

	Work monitor.Work `json:"work"`
	// NonVotingPeers are the connected peers that would not vote on an update now.
	NonVotingPeers []int `json:"non_voting_peers"`
	// UnavailablePeers are the peers whose last report said that they are unavailable or unhealthy.
	UnavailablePeers []int          `json:"unavailable_peers"`
	Health           monitor.Health `json:"health"` // see Assess
}

// The parts of Status.
type (
	Ages        = monitor.Ages
	Application = monitor.Application
	Bucket      = monitor.Bucket
	CatchUp     = monitor.CatchUp
	ClockLead   = monitor.ClockLead
	Commits     = monitor.Commits
	Counters    = monitor.Counters
	Drop        = monitor.Drop
	Judgement   = monitor.Judgement
	Lane        = monitor.Lane
	Queues      = monitor.Queues
	Repair      = monitor.Repair
	Start       = monitor.Start
	Storage     = monitor.Storage
	Updates     = monitor.Updates
)

// OrderedTime is monitor.Monitor.OrderedTime.
func (n *Node) OrderedTime() int64 { return n.monitor.OrderedTime() }

// Status returns the current status, or the last one of a stopped node.
func (n *Node) Status() Status {
	c := n.loop.fetchReport().Status
	p := n.records.Position()
	self, _ := n.cfg.Cluster.Replica(int(n.self))
	s := Status{
		Replica: int(n.self), State: n.State(), Excluded: n.intake.exclusion(), View: c.View, Leader: int(c.Leader),
		Epoch: n.cfg.Cluster.Epoch, Cluster: n.cfg.Cluster.Name, Address: self.PeerAddress,
		Ordinal: p.Ordinal, Delivered: p.Count, StreamDigest: hex.EncodeToString(p.Digest[:]), Oldest: n.records.Oldest(),
		UptimeS: time.Since(n.monitor.Started()).Seconds(), Application: n.application(), Peers: n.Peers(), Lanes: []Lane{},
		Troubles: n.troubles.All(), Version: build.Known().Version, Revision: build.Known().Revision,
		Executed: c.Executed, Ordered: c.Ordered, Proposed: c.Proposed, Sessions: c.Sessions, Blacklist: []int{},
		Storage: n.storage(), Queues: n.queues(), Counters: n.counters(), Installed: c.Installed,
		ViewChanges: n.monitor.ViewChanges(),
		Judgement:   monitor.JudgementOf(c.Judgement), Repair: monitor.RepairOf(&c, p.Count),
	}
	s.Restored, s.Connections = n.changes.Restored(), []health.Connections{}
	s.CatchUp, s.Ages = monitor.CatchUpOf(&c), n.monitor.Ages()
	s.Updates = n.monitor.Updates(&s.Judgement)
	s.Checkpoints, s.Transfer = n.checkpoints.Stats()
	if a, t := n.deliver.Standing(), &s.Transfer; a.Phase == recovery.Replaying && !t.Active() {
		t.Ordinal, t.Phase, t.Replay, t.LeftS = a.Total, transfer.PhaseReplay, a.Total-a.Done, a.Left.Seconds()
	}
	s.Votes = n.loop.published.votes.Load()
	s.Queues.SubmitUpdates += c.Pending
	s.Queues.SubmitBytes += c.Bytes
	s.Connected, s.NonVotingPeers = connected(s.Peers), n.nonVoting(s.Peers)
	for i, lane := range c.Lanes {
		origin := group.FromIndex(i)
		s.Lanes = append(s.Lanes, Lane{Origin: int(origin), Held: lane.Held, Preordered: lane.Preordered,
			Executed: lane.Executed, Paced: c.Paced.Has(origin)})
	}
	for id := range c.Blacklist.All() {
		s.Blacklist = append(s.Blacklist, int(id))
	}
	s.Work, s.UnavailablePeers = n.Work(), []int{}
	s.Admission = n.pipeline.status(&s, c.Paced.Has(n.self))
	s.Queues.SubmitUpdates += s.Admission.Waiting
	s.Counters.Overloaded += s.Admission.Refused
	s.Health = Assess(&s)
	return s
}

func (n *Node) application() Application {
	a := n.deliver.Standing()
	return Application{Phase: a.Phase.String(), PhaseDone: a.Done, PhaseTotal: a.Total, Ordinal: a.Ordinal,
		BacklogBytes: a.Bytes, MissedFrom: a.MissedFrom, MissedRecords: a.Missed, Way: a.Way.String(),
		Version: n.cfg.Cluster.ApplicationVersion}
}

// Peers is the state of every link, by ascending peer; never nil.
func (n *Node) Peers() []transport.Peer {
	return append([]transport.Peer{}, n.net.Peers()...)
}

// Connected is how many replicas this one is connected to, itself included.
func (n *Node) Connected() int { return connected(n.net.Peers()) }

// HasQuorum reports whether a quorum would vote on an update now, including this replica.
func (n *Node) HasQuorum() bool {
	return n.Running() && n.Linked().Intersect(n.monitor.Voters()).Len()+1 >= n.shared.Group().Quorum()
}

// NotePeerLinks takes the number of links that a peer has reported, and returns whether it lacks a quorum although this
// replica has one. Otherwise both wait for the same replicas, and the report would only delay their readiness.
func (n *Node) NotePeerLinks(peer, links int) (isolated bool) {
	quorum := n.shared.Group().Quorum()
	isolated = links+1 < quorum && n.Connected() >= quorum
	n.monitor.SetIsolated(group.ID(peer), isolated)
	return isolated
}

// nonVoting returns Status.NonVotingPeers. A node that is not running reads no messages, and cannot tell.
func (n *Node) nonVoting(peers []transport.Peer) []int {
	ids := []int{}
	if n.Running() {
		for id := range linked(peers).Minus(n.monitor.Voters()).All() {
			ids = append(ids, int(id))
		}
	}
	return ids
}

// Linked returns the connected peers.
func (n *Node) Linked() group.Set { return linked(n.net.Peers()) }

func linked(peers []transport.Peer) (linked group.Set) {
	for _, p := range peers {
		if p.Connected {
			linked = linked.With(group.ID(p.ID))
		}
	}
	return linked
}

// LeaveGrace returns bound.Terms.LeaveGrace for the round-trip time that the replicas have agreed on.
func (n *Node) LeaveGrace() time.Duration {
	j := monitor.JudgementOf(n.loop.fetchReport().Status.Judgement)
	return monitor.Bound(n.shared, &n.cfg, &j).LeaveGrace()
}

func connected(peers []transport.Peer) int {
	count := 1
	for i := range peers {
		if peers[i].Connected {
			count++
		}
	}
	return count
}

func (n *Node) queues() Queues {
	updates, bytes := n.intake.queue.Load()
	_, deliver := n.executed.Load()
	replies, replyBytes := n.replies.Len()
	ingress := 0
	for _, peer := range n.pool.Stats() {
		ingress += peer.Bytes
	}
	return Queues{
		SubmitBytes: bytes, SubmitUpdates: updates, IngressBytes: ingress, EgressMessages: n.egress.Load(),
		DeliverBytes: deliver, ReplyBytes: replyBytes, Replies: replies,
	}
}

// refused is what the pool refused, by peer and reason.
func (n *Node) refused() []Drop {
	list := []Drop{}
	for i, peer := range n.pool.Stats() {
		for reason, count := range peer.Refused {
			if reason != 0 && count > 0 {
				list = append(list, Drop{Peer: int(group.FromIndex(i)), Reason: sign.Reason(reason).String(), Count: count})
			}
		}
	}
	return list
}

func (n *Node) counters() Counters {
	c := n.monitor.Counters()
	c.Batches, c.Signed = n.egress.Signed()
	c.Refused = n.refused()
	c.Submitted, c.Overloaded = n.intake.submitted.Load(), n.intake.overloaded.Load()
	return c
}
