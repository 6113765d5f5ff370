package node

import (
	"maps"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// questions are of those who want to know how to number updates. To answer takes the loop milliseconds if the cluster
// has tens of thousands of sessions, so it does so once a second, for all who have asked, and once in between, for the
// first question.
type questions struct {
	mu   sync.Mutex
	open map[wire.ClientID][]func(number uint64)
	// prompt says that the next question is answered at once.
	prompt bool
}

// Numbers calls then, from another goroutine that it must not block, with the number above which the replicas take a
// client's updates, within about a second. It does not if the replica ends before that.
func (n *Node) Numbers(client wire.ClientID, then func(number uint64)) {
	n.questions.mu.Lock()
	defer n.questions.mu.Unlock()
	if n.questions.open == nil {
		n.questions.open = map[wire.ClientID][]func(uint64){}
	}
	n.questions.open[client] = append(n.questions.open[client], then)
	if n.questions.prompt {
		n.questions.prompt = false
		n.loop.events.put(1, func(clock.Instant) { n.answerOpen(false) })
	}
}

// answer answers all who have asked for their Numbers.
func (n *Node) answer(clock.Instant) { n.answerOpen(true) }

func (n *Node) answerOpen(tick bool) {
	n.questions.mu.Lock()
	open := n.questions.open
	n.questions.open, n.questions.prompt = nil, n.questions.prompt || tick
	n.questions.mu.Unlock()
	if len(open) == 0 {
		return
	}
	clients := slices.Collect(maps.Keys(open))
	used, ordered := n.loop.host.Core().Numbers(clients)
	for i, client := range clients {
		// What is under way has numbers of the window above those that are used.
		number := max(used[i]+uint64(n.cfg.Cluster.Limits.SessionWindow), uint64(max(0, ordered)/1000))
		for _, then := range open[client] {
			then(number)
		}
	}
}
