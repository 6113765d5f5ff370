package reply

import (
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/wire"
)

// A refusal never says that a number was unused in ordinals whose results may be missing.
func TestHorizon(t *testing.T) {
	s, before := New(2*overhead), uint64(0)
	s.Follow(wire.ClientID{}, func(r Reply) { before = r.Before })
	check := func(when string, executed, want uint64) {
		t.Helper()
		if s.RefuseAt(executed, []effect.Refusal{{Seq: 99, Why: effect.Expired}}); before != want {
			t.Errorf("%s: before %d, want %d", when, before, want)
		}
	}
	publish := func(ordinal uint64, why effect.Why) {
		r := Reply{Key: Key{Seq: ordinal}, Ordinal: ordinal, Refused: why}
		s.Publish(Span{From: ordinal, To: ordinal, Replies: []Reply{r}})
	}
	publish(1, 0)
	check("complete", 1, 1)
	check("behind the core", 2, 0)
	publish(2, 0)
	publish(3, 0)
	check("after an eviction", 3, 2)
	publish(7, 0)
	check("after a gap", 7, 7)
	publish(8, Unknown)
	check("after an unknown result", 8, 9)
	s.Publish(Span{From: 9, To: 9, Dropped: []effect.Refusal{{Why: effect.Silent}}})
	check("after a silent update", 9, 10)
	s.Publish(Span{From: 10, To: 10, Revoked: []wire.ClientID{{}}})
	check("after a revocation", 10, 11)
	s.Skip(20)
	check("after a checkpoint", 20, 21)
	for i := range uint64(maxSilent + 1) {
		check("after silent updates of other keys", 20+i, 21)
		other := wire.ClientID{1, byte(i), byte(i >> 8)}
		s.Publish(Span{From: 21 + i, To: 21 + i, Dropped: []effect.Refusal{{Client: other, Why: effect.Silent}}})
	}
	check("after those of too many keys", 21, 22)
}

func TestSubscriptionLimits(t *testing.T) {
	s, calls := New(0), 0
	var all []*Subscription
	for range 100 {
		w := s.Subscribe(wire.ClientID{}, func(Reply) { calls++ })
		w.Watch(claim.Block)
		w.Watch(claim.Block + 1)
		all = append(all, w)
	}
	for seq, want := range map[uint64]int{claim.Block: maxWatchers, claim.Block + 9: maxWatchers, 9: 0} {
		calls = 0
		if s.Put([]Reply{{Key: Key{Seq: seq}}}); calls != want {
			t.Errorf("number %d: %d calls, want %d", seq, calls, want)
		}
	}
	for _, w := range all {
		w.Cancel()
	}
	for i := range uint64(1000) {
		all[0].Watch((i + 2) * claim.Block)
	}
	if len(s.watchers) != maxTopics {
		t.Errorf("%d topics, want %d", len(s.watchers), maxTopics)
	}
}
