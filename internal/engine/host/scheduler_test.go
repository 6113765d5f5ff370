package host

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/proto/clock"
)

// maker is a replica that needs time for its checkpoints.
type maker struct {
	checkpointScheduler
	ready uint64   // ordinal at which the one that it is making is done
	votes []uint64 // as its peers keep them: the newest few
	slow  func() uint64
	fails func() bool // nil: never
	left  int         // out
}

// reach lets the maker go on to an ordinal, at which a checkpoint is due.
func (m *maker) reach(ordinal uint64) {
	now := clock.Instant(ordinal) * ms
	if at := m.making; at != 0 && m.ready <= ordinal && m.fails != nil && m.fails() {
		m.failed(now, at)
	} else if at != 0 && m.ready <= ordinal {
		m.made(at)
		m.votes = append(m.votes, at)
		m.votes = m.votes[max(0, len(m.votes)-checkpoint.Kept):]
	}
	if ok, _ := m.due(now, ordinal); ok {
		m.ready = ordinal + m.slow()
	} else {
		m.left++
	}
}

// TestQuorumSharesCheckpoints: whatever time each replica needs for each of its checkpoints, as long as there is a
// longest, a quorum goes on to have votes for the same one. Replicas do not talk about which they make. If half of all
// checkpoints fail for a while, that ends with the while.
func TestQuorumSharesCheckpoints(t *testing.T) {
	t.Parallel()
	const interval, quorum = 8, 3
	for seed := range uint64(400) {
		rng := rand.New(rand.NewPCG(seed, 1))
		longest := uint64(1) << (2 + rng.IntN(8))
		end, fail := 200*longest+20_000, false
		makers := make([]*maker, quorum)
		for i := range makers {
			most := 1 + rng.Uint64N(longest)
			makers[i] = &maker{slow: func() uint64 { return rng.Uint64N(most + 1) },
				fails: func() bool { return fail && rng.IntN(2) == 0 }}
		}
		last, worst := uint64(0), uint64(0)
		for ordinal := uint64(interval); ordinal < end; ordinal += interval {
			if fail = seed%2 == 1 && ordinal > end/4 && ordinal < end/2; fail {
				last = ordinal
			}
			for _, m := range makers {
				m.reach(ordinal)
			}
			last = max(last, shared(makers))
			worst = max(worst, ordinal-last)
		}
		bound := 16 * (longest + interval)
		if seed%2 == 1 {
			bound += end / 4 / 8 // the longer they failed, the fewer are tried
		}
		if worst > bound {
			t.Errorf("seed %d: checkpoints take up to %d ordinals, and for %d of them none became stable", seed, longest, worst)
		}
	}
}

// shared is the newest checkpoint that all makers have votes for, 0 if there is none; they are told of it.
func shared(makers []*maker) (newest uint64) {
	for _, vote := range makers[0].votes {
		if !slices.ContainsFunc(makers, func(m *maker) bool { return !slices.Contains(m.votes, vote) }) {
			newest = max(newest, vote)
		}
	}
	for _, m := range makers {
		if newest > 0 {
			m.answer(newest)
		}
	}
	return newest
}

// TestQuickReplicasMakeEach: where every checkpoint is done before the next is due, none is left out.
func TestQuickReplicasMakeEach(t *testing.T) {
	t.Parallel()
	m := &maker{slow: func() uint64 { return 7 }}
	for ordinal := uint64(8); ordinal <= 8000; ordinal += 8 {
		m.reach(ordinal)
		m.answer(max(ordinal, 16) - 16)
	}
	if m.left > 0 {
		t.Errorf("%d are left out", m.left)
	}
}

// TestFailedCheckpoint: after a checkpoint that came to nothing the next one is made, whatever its rank.
func TestFailedCheckpoint(t *testing.T) {
	t.Parallel()
	var c checkpointScheduler
	for ordinal := uint64(8); ordinal <= 8000; ordinal += 8 {
		if ok, _ := c.due(0, ordinal); !ok {
			t.Fatalf("that of ordinal %d is left out, although none is being made", ordinal)
		}
		c.failed(0, ordinal)
	}
}

// TestIdleCluster: in a cluster that orders one ordinal an hour each of its checkpoints is made, whatever was before.
func TestIdleCluster(t *testing.T) {
	t.Parallel()
	c := checkpointScheduler{longest: time.Hour / 2}
	now, ordinal := clock.Instant(0), uint64(0)
	for range 100 { // none of these becomes stable
		now, ordinal = now.Add(time.Second), ordinal+8
		if ok, _ := c.due(now, ordinal); ok {
			c.made(ordinal)
		}
	}
	for range 100 {
		now, ordinal = now.Add(time.Hour), ordinal+1
		if ok, _ := c.due(now, ordinal); !ok {
			t.Fatalf("that of ordinal %d is left out", ordinal)
		}
		c.made(ordinal)
	}
}

// TestNoExclusionAfterAnAnswer: a checkpoint of the lowest rank, such as a requested one, is made once the previous one
// is answered or a peer waits for one.
func TestNoExclusionAfterAnAnswer(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*checkpointScheduler){
		"answer": func(c *checkpointScheduler) { c.answer(2048) },
		"gap":    func(c *checkpointScheduler) { c.setUrgent(true) },
	} {
		c, now := checkpointScheduler{unanswered: checkpoint.Kept}, clock.Instant(time.Hour)
		c.due(now, 2048)
		c.made(2048)
		before, _ := c.due(now, 2049)
		event(&c)
		if after, _ := c.due(now, 2050); before || !after {
			t.Errorf("%s: made before: %v; after: %v", name, before, after)
		}
	}
}

// TestUnscheduledCheckpointsMeet: at any steady rate of ordinals, two replicas of different speeds, which notice the
// gap at different times, soon have recent votes for the same checkpoint.
func TestUnscheduledCheckpointsMeet(t *testing.T) {
	t.Parallel()
	for seed := range uint64(1000) {
		rng := rand.New(rand.NewPCG(seed, 2))
		slow, step, first := uint64(10)<<rng.IntN(11), 1+rng.Uint64N(2<<rng.IntN(13)), 1+rng.Uint64N(1<<20)
		takes, starts := []uint64{slow, slow >> rng.IntN(10)}, []uint64{rng.Uint64N(500), rng.Uint64N(500)}
		makers := []*maker{{}, {}}
		for now := uint64(0); shared(makers) == 0; now++ { // in milliseconds
			if now > 2000+8*slow {
				t.Errorf("seed %d: snapshots of %v ms, an ordinal every %d ms: no common checkpoint", seed, takes, step)
				break
			}
			for i, m := range makers {
				if at := m.making; at != 0 && now >= m.ready {
					m.made(at)
					m.votes = append(m.votes[max(0, len(m.votes)-checkpoint.Kept+2):], at)
				}
				if m.urgent = now >= starts[i]; !m.urgent {
					continue
				}
				if ok, _ := m.unscheduled(clock.Instant(now)*ms, first+now/step); ok {
					m.ready = now + takes[i]
				}
			}
		}
	}
}
