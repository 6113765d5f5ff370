package epochs

import (
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// What replicas of a dynasty tell followers: correct ones what they hold, liars what does most harm.

// streamed is a stream up to an ordinal. Where survivors have given something up, there are several.
type streamed struct {
	before  *streamed
	ordinal uint64
	chain   [32]byte // as the applications of replicas have it
	records []app.Record
	digest  follower.Digest
}

// at is the stream up to an earlier ordinal; nil if it does not have that.
func (s *streamed) at(ordinal uint64) *streamed {
	if ordinal > s.ordinal {
		return nil
	}
	for s.ordinal > ordinal {
		s = s.before
	}
	return s
}

// then is the stream with one more ordinal.
func (s *streamed) then(records []app.Record) *streamed {
	next := &streamed{before: s, ordinal: s.ordinal + 1, records: records}
	chain := app.Chain{Sum: s.digest.Sum}
	for i := range records {
		r := &records[i]
		r.Ordinal, r.Index, r.Total = next.ordinal, uint32(i+1), uint32(len(records))
		chain.Add(*r)
	}
	next.chain = driver.AppState{Chain: s.chain}.Then(records...).Chain
	next.digest = follower.Digest{Sum: chain.Sum, Bytes: follower.Size(records)}
	return next
}

// executed notes what a correct replica has delivered.
func (rs *readers) executed(t *term, e *effect.Delivery) {
	if rs == nil {
		return
	}
	if e.Jump != nil || e.Ordinal == 1 {
		rs.base[t.site] = 0
		if e.Jump != nil {
			rs.base[t.site] = e.Ordinal
		}
	}
	s := rs.streams[t.site.App.Chain]
	if s == nil {
		records := make([]app.Record, max(1, len(e.Updates)))
		for i, u := range e.Updates {
			records[i] = app.Record{Origin: 1, Client: u.Client, Seq: u.Seq, Payload: u.Payload}
		}
		s = rs.streams[t.site.App.Previous.Chain].then(records)
		rs.streams[t.site.App.Chain] = s
	}
	if in := t.reign.Cluster.Epoch; in > rs.toldIn.Cluster.Epoch || t.reign == rs.toldIn && s.ordinal > rs.told.ordinal {
		if t.reign != rs.toldIn {
			rs.ended(rs.toldIn, t.reign)
		}
		rs.told, rs.toldIn = s, t.reign
		if r := rs.all[rs.rng.IntN(len(rs.all))]; !rs.finished && len(r.reads) < 100 { // when others are farthest behind
			r.read()
			rs.y.After(0, r.step)
		}
	}
	rs.parked[t] = slices.DeleteFunc(rs.parked[t], func(answer func() bool) bool { return answer() })
}

// ended checks that no barrier can get a quorum of marks in an epoch, now that a later one executes. A replica that is
// down, or was lost, gives none.
func (rs *readers) ended(in, later *reign) {
	marks := 0
	for _, s := range in.sites {
		if s.ByzantineIn(in.Epoch) {
			marks++
		} else if t := s.term; t != nil && t.reign == in {
			if _, ok := t.mark(); ok {
				marks++
			}
		}
	}
	if marks >= in.Group.Quorum() {
		rs.y.Fatalf("%d replicas report read indexes of epoch %d while epoch %d is executing", marks, in.Cluster.Epoch,
			later.Cluster.Epoch)
	}
}

// mark is what a correct replica answers to a barrier.
func (t *term) mark() (mark uint64, ok bool) {
	if t.Passive || t.silent || t.uncertain() {
		return 0, false
	}
	return t.Host.Mark()
}

// apply gives the follower's application a batch.
func (r *reader) apply(batch []app.Record) {
	for len(batch) > 0 {
		size := min(len(batch), max(1, int(batch[0].Total)))
		next := r.rs.streams[r.has.then(slices.Clone(batch[:size])).chain]
		if next == nil || batch[0].Ordinal != next.ordinal {
			r.rs.y.Fatalf("%s applies an ordinal %d after ordinal %d that no correct replica has executed", r.name,
				batch[0].Ordinal, r.has.ordinal)
			return
		}
		r.has, batch = next, batch[size:]
	}
}

// restore gives it the state of a checkpoint. In a dynasty the digest of one is the application's state.
func (r *reader) restore(c follower.Checkpoint) {
	y, state := r.rs.y, r.rs.streams[c.Digest]
	switch {
	case state == nil || state.ordinal != c.Ordinal:
		y.Fatalf("%s resumes with a state of ordinal %d that no correct replica had", r.name, c.Ordinal)
	case state.ordinal < r.has.ordinal:
		y.Fatalf("%s goes back from ordinal %d to %d", r.name, r.has.ordinal, state.ordinal)
	case state.ordinal > 0:
		y.Logf("%s resumes from the checkpoint of ordinal %d", r.name, c.Ordinal)
		y.report.Jumps++
		r.has = state
	}
}

// readerLink is a connection of a follower.
type readerLink struct {
	reader *reader
	id     group.ID
	term   *term // nil: the replica lies
	lie    lie
}

// lie is what a liar tells one follower.
type lie uint8

const (
	lowMarks     lie = iota // and the truth otherwise
	highMarks               // likewise
	forgedStream            // with low marks; records, digests and checkpoints fit each other
	endlessOrdinal
	forgetsAll
	staleCheckpoint // and it has forgotten all records
	saysNothing
	lies
)

func (r *reader) connect(id group.ID, s *site) *readerLink {
	if s.ByzantineIn(r.reign.Epoch) {
		return &readerLink{reader: r, id: id, lie: lie(r.rs.rng.IntN(int(lies)))}
	}
	return &readerLink{reader: r, id: id, term: s.term}
}

// travel has something happen at the other end, unless the connection ends before.
func (l *readerLink) travel(arrive func()) {
	r, rs := l.reader, l.reader.rs
	way := kernel.Span(rs.rng, 0, rs.way)
	switch {
	case l.term == nil:
		way /= 10
	case rs.y.FaultPhase() && rs.rng.IntN(10) == 0:
		way = kernel.Span(rs.rng, 0, 300*time.Millisecond)
	}
	rs.y.After(way+time.Microsecond, func() {
		if l.id.Index() < len(r.links) && r.links[l.id.Index()] == l {
			arrive()
		}
	})
}

// ask brings a question to the replica. One that has to wait for the stream is parked there.
func (l *readerLink) ask(q follower.Question) {
	rs := l.reader.rs
	answer := func() (done bool) {
		a := follower.Answer{Topic: q.Topic, Number: q.Number}
		known := false
		if l.term == nil {
			known = l.lies(&q, &a)
		} else if !l.term.Ended {
			known = l.tells(&q, &a)
		}
		if known {
			l.travel(func() {
				l.reader.state.Hear(rs.y.Now, l.id, &a)
				l.reader.step()
			})
		}
		return known || l.term == nil || q.Topic == follower.Marks || q.Topic == follower.Checkpoints
	}
	l.travel(func() {
		if !answer() {
			rs.parked[l.term] = append(rs.parked[l.term], answer)
		}
	})
}

// tells is the answer of a correct replica; false if it has none now.
func (l *readerLink) tells(q *follower.Question, a *follower.Answer) bool {
	t, rs := l.term, l.reader.rs
	mark, marks := t.mark()
	stable := rs.streams[[32]byte{}]
	if c := t.newest(); c != nil {
		stable = rs.streams[driver.ChainOf(t.site.Checkpoints.Find(c.Ordinal))]
	}
	switch q.Topic {
	case follower.Marks:
		a.Mark = mark
		return marks
	case follower.Checkpoints:
		a.Checkpoint = stable.checkpoint()
		return marks
	}
	head := rs.streams[t.site.App.Chain]
	if t.Passive || t.silent || q.Ordinal > head.ordinal {
		return false
	}
	if q.Ordinal > rs.base[t.site] && q.Ordinal+rs.keeps > stable.ordinal {
		rs.fill(head, q, a)
	}
	return true
}

func (s *streamed) checkpoint() follower.Checkpoint {
	return follower.Checkpoint{Ordinal: s.ordinal, Digest: s.chain, Sum: s.digest.Sum}
}

// fill answers a question with a few ordinals of a stream, or with a part of one.
func (rs *readers) fill(head *streamed, q *follower.Question, a *follower.Answer) {
	last := head.at(min(head.ordinal, q.Ordinal+uint64(rs.rng.IntN(8))))
	for s := last; s.ordinal >= q.Ordinal; s = s.before {
		a.Digests, a.Records = slices.Insert(a.Digests, 0, s.digest), slices.Concat(s.records, a.Records)
	}
	if a.Records = q.Batch(a.Records); len(a.Records) > 0 && rs.rng.IntN(4) == 0 {
		a.Records = a.Records[:1+rs.rng.IntN(len(a.Records))]
	}
}

// lies is the answer of a liar, who knows all that correct replicas have executed; false if it gives none.
func (l *readerLink) lies(q *follower.Question, a *follower.Answer) bool {
	rs, head := l.reader.rs, l.reader.rs.told
	if l.lie == forgedStream {
		base := head.at(min(head.ordinal, max(q.Ordinal, 1)-1))
		if q.Topic == follower.Checkpoints {
			base = head
		}
		head = base.then([]app.Record{{Origin: 1, Client: [32]byte{1}, Seq: 1, Payload: []byte("forged")}})
	}
	switch {
	case l.lie == saysNothing:
		return false
	case q.Topic == follower.Marks:
		if l.lie == highMarks {
			a.Mark = 1 << 60
		}
	case q.Topic == follower.Checkpoints:
		if a.Checkpoint = head.checkpoint(); l.lie == staleCheckpoint {
			a.Checkpoint = head.at(uint64(rs.rng.IntN(int(head.ordinal) + 1))).checkpoint()
		}
	case l.lie == forgetsAll || l.lie == staleCheckpoint:
	case l.lie == endlessOrdinal && q.Topic == follower.Records:
		a.Records = []app.Record{{Ordinal: q.Ordinal, Index: q.Index, Total: 1 << 30}}
	case q.Ordinal > head.ordinal:
		return false
	default:
		rs.fill(head, q, a)
	}
	return true
}
