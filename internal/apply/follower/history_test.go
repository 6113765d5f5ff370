package follower

import (
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

func TestVerdictOnASavedPosition(t *testing.T) {
	t.Parallel()
	same, other := []Digest{{Sum: [32]byte{1}}}, []Digest{{Sum: [32]byte{2}}}
	type byID = map[group.ID]uint64
	for name, c := range map[string]struct {
		marks   byID
		digests map[group.ID][]Digest
		want    History
	}{
		"one slow and one faulty replica": {byID{1: 0, 2: 3, 3: 20}, map[group.ID][]Digest{1: other}, HistoryPending},
		"no quorum":                       {byID{1: 0, 2: 3}, nil, HistoryPending},
		"a lower barrier":                 {byID{1: 19, 2: 19, 3: 19, 4: 99}, nil, HistoryDiscarded},
		"the same digest":                 {nil, map[group.ID][]Digest{1: other, 2: nil, 3: same, 4: same}, HistoryKept},
		"another digest":                  {nil, map[group.ID][]Digest{1: same, 2: other, 3: other}, HistoryDiscarded},
		"records no longer held":          {nil, map[group.ID][]Digest{1: other, 2: nil, 3: nil}, HistoryUnknown},
	} {
		s := connected(FromCheckpoint)
		s.Expect(20, same[0].Sum)
		questions, _ := s.Advance(0)
		for _, q := range questions {
			mark, marked := c.marks[q.To]
			digests, answers := c.digests[q.To]
			for range 2 { // a repeated answer counts once
				if q.Topic == Marks && marked || q.Topic == Digests && answers {
					s.Hear(0, q.To, &Answer{Topic: q.Topic, Number: q.Number, Mark: mark, Digests: digests})
				}
			}
		}
		if got := s.History(); got != c.want || got == HistoryPending && s.Passed(100) != 0 {
			t.Errorf("%s: verdict %d, want %d; ticket %d has passed", name, got, c.want, s.Passed(100))
		}
	}
}

// A barrier is compared only with what was certified before its question left.
func TestBarrierBelowACertifiedOrdinal(t *testing.T) {
	t.Parallel()
	s := connected(FromCheckpoint)
	s.Join()
	number := asked(s, 0, Marks)[1].Number
	s.Jump(Checkpoint{Ordinal: 20})
	if marks(s, number, map[group.ID]uint64{1: 8, 2: 8, 3: 8}); s.Progress().RolledBack {
		t.Fatal("answers to an earlier question count as a rollback")
	}
	s.Join()
	number = asked(s, askAgain, Marks)[1].Number
	if marks(s, number, map[group.ID]uint64{1: 0, 2: 8, 3: 20}); s.Progress().RolledBack {
		t.Fatal("one slow and one faulty replica count as a rollback")
	}
	if marks(s, number, map[group.ID]uint64{4: 8}); !s.Progress().RolledBack {
		t.Error("a barrier of 8 after ordinal 20 is not reported")
	}

	s = connected(FromCheckpoint)
	s.Presume(Checkpoint{Ordinal: 20})
	s.Join()
	if marks(s, asked(s, 0, Marks)[1].Number, map[group.ID]uint64{1: 8, 2: 8, 3: 8}); s.Progress().RolledBack {
		t.Error("a position that no replica has confirmed counts as certified")
	}
}
