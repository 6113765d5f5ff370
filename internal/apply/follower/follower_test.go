package follower

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// connected is a follower of four replicas.
func connected(wants Wants) *State {
	s := New(group.MustNew(1, 0), wants)
	for id := range s.group.All().All() {
		s.Connected(id, true)
	}
	return s
}

// asked is the questions of a topic that are sent at an instant, by replica.
func asked(s *State, now time.Duration, topic Topic) map[group.ID]Question {
	questions, _ := s.Advance(clock.Instant(now))
	all := map[group.ID]Question{}
	for _, q := range questions {
		if q.Topic == topic {
			all[q.To] = q
		}
	}
	return all
}

func marks(s *State, number uint64, by map[group.ID]uint64) {
	for id, mark := range by {
		s.Hear(0, id, &Answer{Topic: Marks, Number: number, Mark: mark})
	}
}

// TestClaimsCostNothing: a liar's mark holds a read up only until the correct replicas have answered, and a mark that
// falls lets it go on.
func TestClaimsCostNothing(t *testing.T) {
	t.Parallel()
	s := connected(OnlyMarks)
	ticket := s.Join()
	first := asked(s, 0, Marks)[1].Number
	marks(s, first, map[group.ID]uint64{1: 1 << 60, 2: 7, 3: 8})
	if s.Passed(8) >= ticket {
		t.Error("a read goes on below the highest of a quorum of marks")
	}
	marks(s, first, map[group.ID]uint64{4: 7})
	if s.Passed(7) >= ticket {
		t.Error("a read goes on below the second highest of all marks")
	}
	marks(s, asked(s, askAgain, Marks)[3].Number, map[group.ID]uint64{3: 7})
	if s.Passed(7) < ticket {
		t.Error("a read waits for a mark that has fallen")
	}
}

// TestReadsShareQuestions: however many reads wait for replicas that do not answer, little is asked and kept.
func TestReadsShareQuestions(t *testing.T) {
	t.Parallel()
	s, questions := connected(OnlyMarks), 0
	for now := time.Duration(0); now < 10*time.Second; now += time.Millisecond {
		s.Join()
		questions += len(asked(s, now, Marks)) / 4
	}
	if most := int(10*time.Second/askAgain) + mostUnanswered; questions > most || len(s.barriers.rounds) > mostRounds {
		t.Errorf("%d questions and %d rounds, want at most %d and %d", questions, len(s.barriers.rounds), most, mostRounds)
	}
	last := s.Join()
	marks(s, asked(s, time.Minute, Marks)[1].Number, map[group.ID]uint64{1: 0, 2: 0, 3: 0})
	if s.Passed(0) != last {
		t.Error("one quorum of answers does not let all reads go on")
	}
}

// TestReadsWaitLittleForAQuestion: reads that keep coming take a round trip and a quarter, however long that is.
func TestReadsWaitLittleForAQuestion(t *testing.T) {
	t.Parallel()
	const trip = 100
	s, came, left := connected(OnlyMarks), map[Ticket]int{}, map[int]uint64{}
	for ms := range 20 * trip {
		now := time.Duration(ms) * time.Millisecond
		for id := group.ID(1); id <= 3 && left[ms-trip] != 0; id++ {
			s.Hear(clock.Instant(now), id, &Answer{Topic: Marks, Number: left[ms-trip]})
		}
		if first, waits := came[s.Passed(0)+1]; waits && first > 10*trip && ms-first > trip*5/4 {
			t.Fatalf("a read waits for %d ms, and a round trip takes %d", ms-first, trip)
		}
		if ticket := s.Join(); came[ticket] == 0 {
			came[ticket] = ms
		}
		left[ms] = asked(s, now, Marks)[1].Number
	}
}

// TestSlowApplication: a follower whose application takes nothing stops asking, and goes on when that does.
//
//make:test-slow
func TestSlowApplication(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	s, payload := connected(FromBeginning), make([]byte, 8<<10)
	var chain app.Chain
	var records []app.Record
	var digests []Digest
	for o := range uint64(3 * mostCertified) {
		r := app.Record{Ordinal: o + 1, Index: 1, Total: 1, Payload: payload}
		chain.Add(r)
		records, digests = append(records, r), append(digests, Digest{chain.Sum, Size([]app.Record{r})})
	}
	serve := func() (any bool) {
		questions, _ := s.Advance(0)
		for _, q := range questions {
			if from := int(q.Ordinal - 1); from < len(records) {
				s.Hear(0, q.To, &Answer{Topic: q.Topic, Number: q.Number, Records: q.Batch(records[from:]),
					Digests: digests[from:min(len(digests), from+MostDigests)]})
				any = true
			}
		}
		return any
	}
	for serve() {
	}
	if held, certified := s.stream.bytes, len(s.stream.certified); held < mostHeld || held > mostHeld+2*BatchBytes ||
		certified > mostCertified+2*MostDigests {
		t.Errorf("%d bytes of records and %d digests are held", held, certified)
	}
	for s.Take() != nil || serve() {
	}
	if p := s.Progress(); p.Taken != uint64(len(records)) || p.Sum != chain.Sum {
		t.Errorf("%+v", p)
	}
}

// TestReadsOfALateApplication: a read and an ordinal come each millisecond, and the application is always 100 behind.
func TestReadsOfALateApplication(t *testing.T) {
	t.Parallel()
	s := connected(OnlyMarks)
	first := s.Join()
	for ms := uint64(0); ms < 10_000; ms++ {
		s.Join()
		for id, q := range asked(s, time.Duration(ms)*time.Millisecond, Marks) {
			s.Hear(0, id, &Answer{Topic: Marks, Number: q.Number, Mark: 1000 + ms})
		}
		if s.Passed(900+ms) >= first {
			return
		}
	}
	t.Error("the first read waits for ordinal 1000; the application is at 10899, and no read has passed")
}

// TestTrickleOfALiar: the follower has digests of 4,000 ordinals that correct replicas have forgotten since, and r1
// gives one record a turn. The follower wants a checkpoint for the 50 ms that it takes to fetch one.
func TestTrickleOfALiar(t *testing.T) {
	t.Parallel()
	s := connected(FromCheckpoint)
	s.Jump(Checkpoint{})
	var chain app.Chain
	var records []app.Record
	var digests []Digest
	for o := range uint64(4000) {
		r := app.Record{Ordinal: o + 1, Index: 1, Total: 1}
		chain.Add(r)
		records, digests = append(records, r), append(digests, Digest{chain.Sum, Size([]app.Record{r})})
	}
	lacking, longest, gave := 0, 0, false
	for ms := 0; ms < 60_000; ms++ {
		now := clock.Instant(time.Duration(ms) * time.Millisecond)
		questions, _ := s.Advance(now)
		for _, q := range questions {
			a, from := Answer{Topic: q.Topic, Number: q.Number}, int(q.Ordinal)-1
			switch {
			case q.Topic == Checkpoints:
				a.Checkpoint = Checkpoint{Ordinal: 4000, Sum: chain.Sum, Snapshot: true}
			case q.Topic == Digests && from < len(digests):
				a.Digests = digests[from:min(len(digests), from+MostDigests)]
			case q.Topic == Digests, q.To == group.ID(1) && (gave || ms < 20):
				continue
			case q.To == 1:
				a.Records, gave = records[from:from+1], true
			default:
				gave = false
			}
			s.Hear(now, q.To, &a)
		}
		s.Take()
		if _, lacks := s.Lacks(); !lacks {
			lacking = 0
		} else if lacking++; lacking >= 50 {
			return
		}
		longest = max(longest, lacking)
	}
	t.Errorf("after a minute at ordinal %d; a checkpoint was wanted for %d ms on end", s.Progress().Taken, longest)
}

// TestSlowSenderAfterAPause: nobody sends for ten seconds, so patience is long. Then one replica takes three seconds
// for each answer, whichever it is, while an ordinal is executed every 10 ms.
func TestSlowSenderAfterAPause(t *testing.T) {
	t.Parallel()
	var chain app.Chain
	var records []app.Record
	var digests []Digest
	for o := range uint64(3000) {
		r := app.Record{Ordinal: o + 1, Index: 1, Total: 1}
		chain.Add(r)
		records, digests = append(records, r), append(digests, Digest{chain.Sum, Size([]app.Record{r})})
	}
	for liar := range group.ID(4) {
		s := connected(FromBeginning)
		var open []func(ms int) bool
		for ms := 0; ms < 30_000; ms++ {
			now := clock.Instant(time.Duration(ms) * time.Millisecond)
			questions, _ := s.Advance(now)
			for _, q := range questions {
				asked := ms
				open = append(open, func(ms int) bool {
					a, from, to := Answer{Topic: q.Topic, Number: q.Number}, int(q.Ordinal)-1, ms/10
					switch {
					case q.Topic == Digests && from < to:
						a.Digests = digests[from:min(to, from+MostDigests)]
					case q.Topic != Records || from >= to || ms < 11_000 || q.To == liar+1 && ms < asked+3000:
						return false
					default:
						a.Records = records[from:to]
					}
					s.Hear(clock.Instant(time.Duration(ms)*time.Millisecond), q.To, &a)
					return true
				})
			}
			open = slices.DeleteFunc(open, func(answer func(int) bool) bool { return answer(ms) })
			s.Take()
			if taken := int(s.Progress().Taken); ms > 20_000 && ms/10-taken > 5 {
				t.Fatalf("with r%d slow, the follower has %d of %d ordinals", liar+1, taken, ms/10)
			}
		}
	}
}

// TestWhatIsGivenUp: a follower goes on in the next epoch if that has all that the follower has.
func TestWhatIsGivenUp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		has    uint64
		change reconfig.Change
		goesOn bool
	}{
		{9, reconfig.Change{}, true},
		{9, reconfig.Change{Survivors: &reconfig.Survivors{Ordinal: 9}}, true},
		{9, reconfig.Change{Survivors: &reconfig.Survivors{Ordinal: 8}}, false},
		{1, reconfig.Change{Reset: &reconfig.Reset{}}, false},
		{0, reconfig.Change{Reset: &reconfig.Reset{}}, true},
	} {
		s := connected(FromCheckpoint)
		if s.Jump(Checkpoint{Ordinal: c.has}); s.Enter(&c.change, s.group) != c.goesOn {
			t.Errorf("%+v", c)
		}
	}
}

// FuzzMessages: any bytes are refused, or are the one encoding of a question or an answer.
func FuzzMessages(f *testing.F) {
	f.Add((&Question{Topic: Records, Number: 1, Ordinal: 2, Index: 3}).Append(nil))
	for topic := Marks; topic <= Checkpoints; topic++ {
		a := Answer{Topic: topic, Number: 1, Mark: 2, Digests: []Digest{{Bytes: 3}}, Checkpoint: Checkpoint{Snapshot: true},
			Records: []app.Record{{Epoch: 1, Ordinal: 2, Index: 3, Total: 4, Origin: 5, Seq: 6, Time: 7, Payload: []byte("x")}}}
		if _, err := ParseAnswer(a.Append(nil)); err != nil {
			f.Errorf("topic %d: %v", topic, err)
		}
		f.Add(a.Append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if q, err := ParseQuestion(b); err == nil && !bytes.Equal(q.Append(nil), b) {
			t.Errorf("%x is read as %+v", b, q)
		}
		if a, err := ParseAnswer(b); err == nil && !bytes.Equal(a.Append(nil), b) {
			t.Errorf("%x is read as %+v", b, a)
		}
	})
}

// TestLateSnapshotsAreInstalled: r1 and r2 have discarded the next ordinal, and r4 is silent. A follower that began
// without snapshots takes a checkpoint that has one, and keeps waiting for records otherwise.
func TestLateSnapshotsAreInstalled(t *testing.T) {
	t.Parallel()
	for _, snapshot := range []bool{false, true} {
		s := connected(FromBeginningOrSnapshot)
		if _, lacks := s.Lacks(); lacks || len(asked(s, 0, Digests)) == 0 {
			t.Fatal("the follower does not begin with records")
		}
		s.stream.forgetful = group.Set(0).With(1).With(2)
		for id, q := range asked(s, time.Second, Checkpoints) {
			if id != 4 {
				s.Hear(0, id, &Answer{Topic: Checkpoints, Number: q.Number, Checkpoint: Checkpoint{Ordinal: 9, Snapshot: snapshot}})
			}
		}
		if _, lacks := s.Lacks(); lacks != snapshot {
			t.Errorf("checkpoint with a snapshot: %t; the follower takes it: %t", snapshot, lacks)
		}
		s.stream.forgetful = s.stream.forgetful.With(3)
		if _, lacks := s.Lacks(); !lacks {
			t.Error("the follower waits for records that a quorum has discarded")
		}
	}
}
