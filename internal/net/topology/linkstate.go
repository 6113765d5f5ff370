package topology

import (
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

const (
	// statusEvery is how often a node may say something new in the long run, and statusBurst how often at once.
	statusEvery = 5 * time.Second
	statusBurst = 4
	ownBurst    = 2 // of this node: others may hear what it says in another rhythm
	// neighbourBurst is the part of statusBurst that one neighbour can use, for example by replaying old statuses.
	neighbourBurst = statusBurst - 1
	// statusRefresh is when a node repeats itself, and statusLife how long others believe it.
	statusRefresh = 20 * time.Second
	statusLife    = 60 * time.Second
	// statusJump is by how much the numbers of a node may grow at once. No node gets there by itself, and one
	// that always jumps needs years to use all numbers up.
	statusJump = 1 << 32
	// statusFirst is the highest number with which a node that nobody knows can begin.
	statusFirst = 1 << 62
	// statusLast is the highest number from which a node resumes.
	statusLast = 1<<63 - 1
)

// LinkState is what a node knows about the links of its network: its own, and what the others say about theirs.
// It is a state machine without a clock or a network.
//
// A node can speak only for its own links, and only say that they are worse than the topology has them. Of the
// two ends of a link the one holds that says the worse. What a node does not repeat is forgotten, but not its
// number, so that old statuses cannot come back.
//
// A node that was compromised may have signed any number. It is heard again all the same once it is clean, by
// everyone who was there all along: numbers grow by statusJump at most, and the node takes one that follows.
type LinkState struct {
	topology *Topology
	self     int
	key      ed25519.PrivateKey
	held     [MaxNodes + 1]*heldStatus // by node; that of self is the last one sent
	own      ownLinks
	graph    *Graph        // nil: something has changed
	fades    clock.Instant // when something in graph expires, or a pending status applies
}

// heldStatus is the newest status of a node.
type heldStatus struct {
	status
	text  []byte
	until clock.Instant // when it is not believed any more

	routed  []report           // the reports that routes follow
	pending bool               // routed is from an earlier status
	pace    pace               // of changes to routed
	heard   [MaxNodes + 1]pace // of accepted statuses, by neighbour
	repeat  clock.Instant      // when to pass text on again; 0: never
}

// apply lets routes follow the newest status if the pace allows, and reports whether that changed anything.
func (h *heldStatus) apply(now clock.Instant) bool {
	if !h.pending || now < h.pace.free(statusBurst) {
		return false
	}
	h.pace.take(now)
	h.routed, h.pending = h.links, false
	return true
}

// NewLinkState knows nothing yet: every link is as good as it can be. self is the node whose key is given.
func NewLinkState(t *Topology, self int, key ed25519.PrivateKey) *LinkState {
	return &LinkState{topology: t, self: self, key: key, own: newOwnLinks()}
}

// Hear takes a status that a neighbour has sent. pass is for all other neighbours, answer for this one; each is
// nil if there is nothing to say. An error is a status that no correct node sends, if it has the same topology.
func (s *LinkState) Hear(now clock.Instant, from int, text []byte) (pass, answer []byte, err error) {
	got, err := parseStatus(text)
	if err != nil {
		return nil, nil, err
	}
	node := s.topology.Node(got.node)
	if node == nil {
		return nil, nil, fmt.Errorf("topology: a link status of node %d, which does not exist", got.node)
	}
	if got.node == s.self {
		return nil, nil, s.remind(from, got, text)
	}
	h := s.held[got.node]
	if h == nil {
		h = &heldStatus{}
	}
	most := uint64(statusFirst)
	if h.text != nil {
		most = h.number + statusJump
	}
	switch {
	case h.text != nil && got.number < h.number:
		return nil, h.text, nil
	case h.text != nil && got.number == h.number, got.number > most, now < h.heard[from].free(neighbourBurst):
		return nil, nil, nil
	case !signed(text, s.topology.Network, node.PublicKey):
		return nil, nil, errForged
	}
	h.heard[from].take(now)
	if now < h.pace.free(ownBurst) {
		h.repeat = now.Add(statusEvery + time.Second)
	}
	h.status, h.text, h.until, h.pending = got, text, now.Add(statusLife), true
	s.held[got.node] = h
	applied := h.apply(now)
	if applied {
		s.graph = nil
	} else {
		s.fades = min(s.fades, h.pace.free(statusBurst))
	}
	return text, nil, nil
}

// Repeats returns the statuses to pass on again. They ended a burst, so a neighbour may have refused them.
func (s *LinkState) Repeats(now clock.Instant) (all [][]byte) {
	for _, h := range s.held {
		if h != nil && h.repeat != 0 && now >= h.repeat {
			all, h.repeat = append(all, h.text), 0
		}
	}
	return all
}

// Held are the newest statuses of all nodes, for a neighbour whose link has come up.
func (s *LinkState) Held() (all [][]byte) {
	for _, h := range s.held {
		if h != nil {
			all = append(all, h.text)
		}
	}
	return all
}

// Graph returns the links as they are now. It is another one only if something has changed.
func (s *LinkState) Graph(now clock.Instant) *Graph {
	if s.graph != nil && now < s.fades {
		return s.graph
	}
	s.graph, s.fades = s.topology.Graph(), clock.Never
	for _, h := range s.held {
		if h == nil || now >= h.until {
			continue
		}
		s.fades = min(s.fades, h.until)
		h.apply(now)
		if h.pending {
			s.fades = min(s.fades, h.pace.free(statusBurst))
		}
		for _, r := range h.routed {
			if l := s.topology.Link(h.node, r.peer); l != nil {
				s.graph.worsen(l, r.weight)
			}
		}
	}
	return s.graph
}

// pace limits how often something happens: a few times at once, and then every statusEvery.
type pace struct{ next clock.Instant }

// free is when it may happen again, if it may happen so often at once.
func (p *pace) free(burst int) clock.Instant {
	return p.next.Add(-time.Duration(burst-1) * statusEvery)
}

func (p *pace) take(now clock.Instant) { p.next = max(p.next, now).Add(statusEvery) }
