package reply

import (
	"slices"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/wire"
)

// Limits of subscriptions. The oldest gives way, and its client gets the result when it retries.
const (
	maxTopics   = 64 // of one subscription
	maxWatchers = 64 // subscriptions to one claim, or to the results of one block
)

type topic struct {
	client  wire.ClientID
	numbers claim.Topic
}

// Subscription is like Follow for some of a client's numbers, so that the cost of a reply does not grow with the number
// of processes that share the key.
type Subscription struct {
	store  *Store
	client wire.ClientID
	fn     func(Reply)
	topics []claim.Topic // the least recently watched first; guarded by store.mu
}

// Subscribe returns a subscription without topics.
func (s *Store) Subscribe(client wire.ClientID, fn func(Reply)) *Subscription {
	return &Subscription{store: s, client: client, fn: fn}
}

// Watch adds the topic of a number.
func (w *Subscription) Watch(seq uint64) {
	s, t := w.store, topic{w.client, claim.TopicOf(seq)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(w.topics); n > 0 && w.topics[n-1] == t.numbers {
		return
	}
	if w.drop(t.numbers); len(w.topics) == maxTopics {
		w.drop(w.topics[0])
	}
	if others := s.watchers[t]; len(others) == maxWatchers {
		others[0].drop(t.numbers)
	}
	w.topics, s.watchers[t] = append(w.topics, t.numbers), append(s.watchers[t], w)
}

// Cancel removes all topics. A last call of the subscription's function may still be in progress.
func (w *Subscription) Cancel() {
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	for len(w.topics) > 0 {
		w.drop(w.topics[0])
	}
}

func (w *Subscription) drop(numbers claim.Topic) {
	all, t := w.store.watchers, topic{w.client, numbers}
	w.topics = slices.DeleteFunc(w.topics, func(other claim.Topic) bool { return other == numbers })
	if all[t] = slices.DeleteFunc(all[t], func(other *Subscription) bool { return other == w }); len(all[t]) == 0 {
		delete(all, t)
	}
}
