package follower

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/group"
)

// history is ordinals of one update each, and their digests.
func history(count, payload int) (records []app.Record, digests []Digest) {
	var chain app.Chain
	for o := range count {
		r := app.Record{Ordinal: uint64(o + 1), Index: 1, Total: 1, Origin: 1, Time: int64(o+1) * int64(time.Second),
			Payload: make([]byte, payload)}
		chain.Add(r)
		records, digests = append(records, r), append(digests, Digest{chain.Sum, Size([]app.Record{r})})
	}
	return records, digests
}

func name(s *State, c Checkpoint, by ...group.ID) {
	for _, id := range by {
		s.Hear(0, id, &Answer{Topic: Checkpoints, Checkpoint: c})
	}
}

// TestByzantineFlags checks that a replica can neither hide a checkpoint, nor cause a snapshot after every ordinal, nor
// have a checkpoint of its own compared.
func TestByzantineFlags(t *testing.T) {
	t.Parallel()
	records, digests := history(20, 1)
	for _, flagsAll := range []bool{true, false} {
		s := connected(FromBeginning)
		s.Compare(false)
		s.Replay(true)
		questions := asked(s, 0, Digests)
		byzantine, correct := slices.Clone(digests), slices.Clone(digests)
		for i := 0; flagsAll && i < len(byzantine); i++ {
			byzantine[i].Bytes |= DueBit
		}
		correct[9].Bytes |= DueBit
		s.Hear(0, 1, &Answer{Topic: Digests, Number: questions[1].Number, Digests: byzantine})
		s.Hear(0, 2, &Answer{Topic: Digests, Number: questions[2].Number, Digests: correct})
		want := []uint64{10}
		if flagsAll {
			want = []uint64{1, 10}
		}
		count, _ := s.TakeOwn(records)
		if due := s.Due(records[:count]); questions[1].Index != AskDue || !slices.Equal(due, want) {
			t.Errorf("snapshots after %v, want %v; question %+v", due, want, questions[1])
		}
		name(s, Checkpoint{Ordinal: 11}, 1, 1)
		name(s, Checkpoint{Ordinal: 10}, 2, 3)
		first, _ := s.Stable(20)
		if _, more := s.Stable(20); first.Ordinal != 10 || more || len(s.schedule.flagged) > 0 {
			t.Errorf("stable: %+v, and more: %v; %d flags are left", first, more, len(s.schedule.flagged))
		}
	}
}

// TestFalseFlagsSpareSomeCheckpoints checks that a replica cannot cause a snapshot just before every checkpoint.
func TestFalseFlagsSpareSomeCheckpoints(t *testing.T) {
	t.Parallel()
	records, digests := history(40, 1)
	s := connected(FromBeginning)
	s.Compare(false)
	s.Replay(true)
	questions := asked(s, 0, Digests)
	for i, ordinals := range [][]int{{9, 19, 29, 39}, {10, 20, 30, 40}, {40}} {
		id, flagged := group.FromIndex(i), slices.Clone(digests)
		for _, ordinal := range ordinals {
			flagged[ordinal-1].Bytes |= DueBit
		}
		s.Hear(0, id, &Answer{Topic: Digests, Number: questions[id].Number, Digests: flagged})
	}
	var due []uint64
	for batch := range slices.Chunk(records, 10) {
		due = append(due, s.Due(batch)...)
		name(s, Checkpoint{Ordinal: batch[9].Ordinal}, 2, 3)
	}
	if want := []uint64{9, 10, 20, 29, 30, 40}; !slices.Equal(due, want) {
		t.Errorf("snapshots after %v, want %v", due, want)
	}
}

// TestOwnRecordsNeedCertifiedDigests checks that records from the disk count only as far as f+1 replicas confirm them.
func TestOwnRecordsNeedCertifiedDigests(t *testing.T) {
	t.Parallel()
	records, digests := history(5, 1)
	records[3].Payload = []byte{1}
	s := connected(FromBeginning)
	s.Replay(true)
	questions := asked(s, 0, Digests)
	for id, want := range []int{0, 3} {
		s.Hear(0, group.ID(id+1), &Answer{Topic: Digests, Number: questions[group.ID(id+1)].Number, Digests: digests})
		if count, wrong := s.TakeOwn(records); count != want || wrong != (want > 0) || len(asked(s, 0, Records)) > 0 {
			t.Fatalf("after %d answers, %d records are taken, wrong: %v", id+1, count, wrong)
		}
	}
	if s.Replay(false); asked(s, 0, Records)[1].Ordinal != 4 {
		t.Error("the follower does not fetch from the damaged record on")
	}
}
