package node

import (
	"slices"
	"sync"

	"github.com/primebft/prime/internal/proto/clock"
)

// unanswered are those who wait until the application has dealt with what is executed.
type unanswered struct {
	mu   sync.Mutex
	list []awaitedAnswer
}

type awaitedAnswer struct {
	ordinal uint64 // up to which; 0: what is executed at the next look
	then    func()
}

// Answered calls then, from another goroutine that it must not block, when the application has dealt with every
// update of this replica that has been executed by now, or never will. It does not if the replica ends before that.
func (n *Node) Answered(then func()) {
	n.unanswered.mu.Lock()
	defer n.unanswered.mu.Unlock()
	n.unanswered.list = append(n.unanswered.list, awaitedAnswer{then: then})
}

// lookForAnswers tells those whose wait has ended.
func (n *Node) lookForAnswers(clock.Instant) {
	executed, _, _ := n.loop.host.Core().Progress()
	var done []func()
	n.unanswered.mu.Lock()
	for i := range n.unanswered.list {
		if w := &n.unanswered.list[i]; w.ordinal == 0 {
			w.ordinal = executed
		}
	}
	n.unanswered.list = slices.DeleteFunc(n.unanswered.list, func(w awaitedAnswer) bool {
		if !n.loop.answered(w.ordinal) {
			return false
		}
		done = append(done, w.then)
		return true
	})
	n.unanswered.mu.Unlock()
	for _, then := range done {
		then()
	}
}
