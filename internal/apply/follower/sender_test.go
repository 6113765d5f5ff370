package follower

import (
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// takenIn is how many of some certified ordinals a follower has after limit milliseconds. Each has so many records of
// 600 KiB, and an answer has one. delay is how many milliseconds one takes.
func takenIn(s *State, limit, ordinals, each int, delay func(Question) int) uint64 {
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
				at := ms + delay(q)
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

// by gives each replica a delay.
func by(ms ...int) func(Question) int { return func(q Question) int { return ms[q.To.Index()] } }

const silent = 1 << 30

// TestLargeOrdinalOnSlowLinks: an ordinal takes three answers, and each takes every sender 300 ms.
func TestLargeOrdinalOnSlowLinks(t *testing.T) {
	t.Parallel()
	if got := takenIn(connected(FromBeginning), 15_000, 20, 3, by(300, 300, 300, 300)); got < 13 {
		t.Errorf("%d ordinals in 15 s; the links allow 16", got)
	}
}

//make:test-slow
func TestSilentSenderOnSlowLinks(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	if got := takenIn(connected(FromBeginning), 60_000, 200, 1, by(300, 300, 300, silent)); got < 100 {
		t.Errorf("%d ordinals in a minute; the links allow 200", got)
	}
}

// TestSlowLiarInALargeOrdinal: after a pause, a liar sends the parts of an ordinal just within the follower's patience.
// A correct replica may have been slow before it.
func TestSlowLiarInALargeOrdinal(t *testing.T) {
	t.Parallel()
	for liar, delay := range []func(Question) int{by(8000, 5, 5, 5), by(300, 4000, 5, 5)} {
		s := connected(FromBeginning)
		s.stream.sender.patience = mostPatience
		if takenIn(s, 10_000, 1, 8, delay) == 0 {
			t.Errorf("r%d holds an ordinal up for longer than the patience", liar+1)
		}
	}
}

// TestPatienceGrowsUntilAnOrdinalComes: however many answers it takes, and however these differ.
func TestPatienceGrowsUntilAnOrdinalComes(t *testing.T) {
	t.Parallel()
	if takenIn(connected(FromBeginning), 20_000, 1, 2, func(q Question) int { return 400*int(q.Index) - 100 }) == 0 {
		t.Error("an ordinal whose second answer takes longer has not come in 20 s; it takes one")
	}
	if takenIn(connected(FromBeginning), 30_000, 1, 50, by(300, 300, 300, 300)) == 0 {
		t.Error("an ordinal of 50 answers has not come in 30 s; it takes 15")
	}
}

// TestAnswerThatTakesAMinute checks a follower that gets 10 kB/s from each replica. Afterwards, a silent sender must
// not delay a small ordinal for longer than it would have before.
func TestAnswerThatTakesAMinute(t *testing.T) {
	t.Parallel()
	s := connected(FromBeginning)
	if takenIn(s, 200_000, 1, 1, by(60_000, 60_000, 60_000, 60_000)) == 0 {
		t.Fatal("the ordinal has not arrived after 200 s")
	}
	now := clock.Instant(200 * time.Second)
	s.stream.certified = append(s.stream.certified, Digest{Bytes: 1000})
	if due := s.askRecords(now); due > now.Add(mostPatience) {
		t.Errorf("the sender gets %v for 1,000 bytes, want at most %v", due.Sub(now), mostPatience)
	}
}

// TestBarelyTimelySenderIsReplaced: r1 answers just within the least patience, and the others at once.
func TestBarelyTimelySenderIsReplaced(t *testing.T) {
	t.Parallel()
	if got := takenIn(connected(FromBeginning), 300, 60, 1, by(18, 1, 1, 1)); got < 60 {
		t.Errorf("%d of 60 ordinals in 300 ms; r1 alone sends 15", got)
	}
}

// quietCluster orders single ordinals of 100 bytes for a follower.
type quietCluster struct {
	*State
	now   time.Duration
	chain app.Chain
}

// order certifies one ordinal after a pause, and returns how long the follower takes to get it. delay is the time of an
// answer with records, by replica and by the time since the certification.
func (c *quietCluster) order(pause time.Duration, delay func(id group.ID, since time.Duration) time.Duration) (
	took time.Duration) {
	c.now += pause
	records := []app.Record{{Ordinal: c.stream.taken + 1, Index: 1, Total: 1, Payload: make([]byte, 100)}}
	c.chain.Add(records[0])
	c.stream.certified = append(c.stream.certified, Digest{c.chain.Sum, Size(records)})
	c.stream.sender.number = 0 // the open question is asked again, so that every answer has its delay
	var open Question
	for arrives := time.Duration(0); ; took += time.Millisecond {
		for _, q := range asked(c.State, c.now+took, Records) {
			open, arrives = q, took+delay(q.To, took)
		}
		if took >= arrives {
			c.Hear(clock.Instant(c.now+took), open.To, &Answer{Topic: Records, Number: open.Number, Records: records})
		}
		if len(c.Take()) > 0 {
			c.now += took
			c.Advance(clock.Instant(c.now))
			return took
		}
	}
}

// pausedSender is the delay while the current sender is paused, and the others take a given time.
func (c *quietCluster) pausedSender(usual time.Duration) func(group.ID, time.Duration) time.Duration {
	paused := c.stream.sender.id
	return func(id group.ID, _ time.Duration) time.Duration {
		if id == paused {
			return time.Hour
		}
		return usual
	}
}

func TestPausesDoNotAccumulate(t *testing.T) {
	t.Parallel()
	for _, usual := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
		c := &quietCluster{State: connected(FromBeginning)}
		c.order(time.Second, c.pausedSender(usual))
		for i := range 30 {
			if took := c.order(100*time.Millisecond, c.pausedSender(usual)); took > leastPatience+4*usual {
				t.Fatalf("pause %d delays an ordinal by %v, on links that take %v", i+1, took, usual)
			}
		}
	}
}

// All answers are held up for 8 s once. A minute later, a paused sender must not get that time.
func TestPatienceShrinksWithTime(t *testing.T) {
	t.Parallel()
	c := &quietCluster{State: connected(FromBeginning)}
	c.order(time.Second, func(_ group.ID, since time.Duration) time.Duration { return 8*time.Second - since })
	if took := c.order(time.Minute, c.pausedSender(time.Millisecond)); took > idlePatience+time.Millisecond {
		t.Errorf("the first pause delays an ordinal by %v", took)
	}
	if took := c.order(time.Minute, c.pausedSender(time.Millisecond)); took > leastPatience+time.Millisecond {
		t.Errorf("the second pause delays an ordinal by %v", took)
	}
}

func TestQuietClusterKeepsThePatienceThatItsLinksNeed(t *testing.T) {
	t.Parallel()
	const usual = 200 * time.Millisecond
	c := &quietCluster{State: connected(FromBeginning)}
	for i := range 20 {
		took := c.order(time.Minute, func(group.ID, time.Duration) time.Duration { return usual })
		if i > 0 && took != usual {
			t.Fatalf("ordinal %d takes %v, and an answer %v", i+1, took, usual)
		}
	}
}
