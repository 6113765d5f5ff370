package preorder

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

// backlog describes the messages of stable peers that wait unread at this replica. It is not logged.
type backlog struct {
	unread time.Duration // age of the oldest; 0 without a standing queue
	votes  bool          // votes are among them
}

// SetUnread reports how long messages of a stable peer have waited unread, and whether its votes are waiting too.
func (s *State) SetUnread(age time.Duration, votes bool) { s.backlog = backlog{age, votes} }

// PeerQueues is the ages of this replica's queues for one peer. Each is 0 unless the queue stands.
type PeerQueues struct {
	Unread   time.Duration // of the peer's messages
	Requests time.Duration // of the send queue of own requests
	Answers  time.Duration // of the send queue of fetched requests
}

// SetPeerQueues reports the queues for a peer.
func (s *State) SetPeerQueues(peer group.ID, q PeerQueues) { s.peers[peer.Index()].queues = q }

// unreadFor returns by how much the FETCH of a request is delayed, so that all messages that arrived before it was due
// are read first. A Byzantine origin controls its own queue, which therefore delays no request that a proposal needs.
func (s *State) unreadFor(origin int, seq uint64) time.Duration {
	if seq <= s.lanes[origin].needed {
		return s.backlog.unread
	}
	return max(s.backlog.unread, min(s.peers[origin].queues.Unread, 2*s.cfg.Retransmit))
}

// eager returns how many own requests may be in flight before a partial one waits. Every request causes rounds of
// votes, so it is one while votes are queueing.
func (s *State) eager() uint64 {
	if s.backlog.votes {
		return 1
	}
	return uint64(cmp.Or(s.cfg.Eager, Eager))
}
