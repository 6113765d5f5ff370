package follower

import (
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/clock"
	"github.com/primebft/prime/internal/group"
)

// takenIn is how many of some certified ordinals a follower has after limit milliseconds. Each has so many records of
// 600 KiB, and an answer has one. delays are what the answers of r1 to r4 take.
func takenIn(s *State, limit, ordinals, each int, delays [4]int) uint64 {
	var chain app.Chain
	var records []app.Record
	var digests []Digest
	payload := make([]byte, 600<<10)
	for o := range ordinals {
		for i := range each {
			r := app.Record{Ordinal: uint64(o + 1), Index: uint32(i + 1), Total: uint32(each), Payload: payload}
			chain.Add(r)
			records = append(records, r)
		}
		digests = append(digests, Digest{chain.Sum, Size(records[o*each:])})
	}
	type sent struct {
		by group.ID
		Answer
	}
	arrive := map[int][]sent{}
	for ms := range limit {
		now := clock.Instant(time.Duration(ms) * time.Millisecond)
		questions, _ := s.Advance(now)
		for _, q := range questions {
			a, o := Answer{Topic: q.Topic, Number: q.Number}, int(q.Ordinal)-1
			if q.Topic == Digests && o < ordinals {
				a.Digests = digests[o:]
				s.Hear(now, q.To, &a)
			} else if q.Topic == Records && o < ordinals {
				a.Records = records[o*each+int(q.Index)-1:][:1]
				at := ms + delays[q.To.Index()]
				arrive[at] = append(arrive[at], sent{q.To, a})
			}
		}
		for _, a := range arrive[ms] {
			s.Hear(now, a.by, &a.Answer)
		}
		s.Take()
	}
	return s.Progress().Taken
}

const silent = 1 << 30

// TestLargeOrdinalOnSlowLinks: an ordinal takes three answers, and each takes every sender 300 ms.
func TestLargeOrdinalOnSlowLinks(t *testing.T) {
	t.Parallel()
	if got := takenIn(connected(FromBeginning), 15_000, 20, 3, [4]int{300, 300, 300, 300}); got < 14 {
		t.Errorf("%d ordinals in 15 s; the links allow 16", got)
	}
}

func TestSilentSenderOnSlowLinks(t *testing.T) {
	t.Parallel()
	if got := takenIn(connected(FromBeginning), 60_000, 200, 1, [4]int{300, 300, 300, silent}); got < 100 {
		t.Errorf("%d ordinals in a minute; the links allow 200", got)
	}
}

// TestSlowLiarInALargeOrdinal: after a pause, r1 sends the parts of an ordinal just within the follower's patience.
func TestSlowLiarInALargeOrdinal(t *testing.T) {
	t.Parallel()
	s := connected(FromBeginning)
	s.stream.sender.patience = mostPatience
	if takenIn(s, 10_000, 1, 8, [4]int{8000, 5, 5, 5}) == 0 {
		t.Error("r1 holds an ordinal up for longer than the patience")
	}
}
