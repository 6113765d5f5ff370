package follower

import (
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// TestPresumedPosition checks a database's position at ordinal 7 against replicas that hold at most ordinal 8.
func TestPresumedPosition(t *testing.T) {
	t.Parallel()
	right, next := [32]byte{1}, []app.Record{{Ordinal: 8, Index: 1, Total: 1}}
	chain := app.Chain{Sum: right}
	chain.Add(next[0])
	for name, c := range map[string]struct {
		sum             [32]byte
		faulty          group.Set
		gone, confirmed bool
	}{
		"right":         {sum: right, confirmed: true},
		"faulty sender": {sum: right, faulty: group.SetOf(1), confirmed: true},
		"diverged":      {sum: [32]byte{2}},
		"records gone":  {sum: right, gone: true},
	} {
		s, confirmed, decided := connected(FromCheckpoint), false, false
		s.checkpoints.certified = &Checkpoint{Ordinal: 8}
		s.Presume(Checkpoint{Ordinal: 7, Sum: c.sum})
		for now := clock.Instant(0); !decided && now < clock.Instant(time.Second); now = now.Add(time.Millisecond) {
			questions, _ := s.Advance(now)
			for _, q := range questions {
				a := &Answer{Topic: q.Topic, Number: q.Number}
				if !c.gone {
					a.Records, a.Digests = next, []Digest{{chain.Sum, Size(next)}}
				}
				if c.faulty.Has(q.To) {
					a.Records = []app.Record{{Ordinal: 8, Index: 1, Total: 1, Payload: []byte("forged")}}
				}
				if q.Ordinal == 8 {
					s.Hear(now, q.To, a)
				}
			}
			if s.Progress().Diverged {
				t.Errorf("%s: the follower stops instead of installing a checkpoint", name)
			}
			confirmed, decided = s.CheckPresumed()
		}
		_, lacks := s.Lacks()
		if !decided || confirmed != c.confirmed || lacks == confirmed || s.Progress().Liars != c.faulty {
			t.Errorf("%s: decided %v, confirmed %v, needs a checkpoint %v, %+v", name, decided, confirmed, lacks, s.Progress())
		}
	}
}
