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

// This file has the answers that followers get from correct and Byzantine replicas.

// prefix is the stream up to an ordinal. After a rollback, an ordinal can have several.
type prefix struct {
	before  *prefix
	ordinal uint64
	chain   [32]byte // as the applications of replicas have it
	records []app.Record
	digest  follower.Digest
}

// at is the stream up to an earlier ordinal; nil if it does not have that.
func (p *prefix) at(ordinal uint64) *prefix {
	if ordinal > p.ordinal {
		return nil
	}
	for p.ordinal > ordinal {
		p = p.before
	}
	return p
}

// then is the stream with one more ordinal.
func (p *prefix) then(records []app.Record) *prefix {
	next := &prefix{before: p, ordinal: p.ordinal + 1, records: records}
	chain := app.Chain{Sum: p.digest.Sum}
	for i := range records {
		r := &records[i]
		r.Ordinal, r.Index, r.Total = next.ordinal, uint32(i+1), uint32(len(records))
		chain.Add(*r)
	}
	next.chain = driver.AppState{Chain: p.chain}.Then(records...).Chain
	next.digest = follower.Digest{Sum: chain.Sum, Bytes: follower.Size(records)}
	return next
}

// executed records a delivery of a correct replica.
func (fs *followers) executed(r *replica, d *effect.Delivery) {
	if fs == nil {
		return
	}
	if d.Jump != nil {
		fs.base[r.machine] = d.Ordinal
	} else if d.Ordinal == 1 {
		fs.base[r.machine] = 0
	}
	p := fs.streams[r.machine.App.Chain]
	if p == nil {
		records := make([]app.Record, max(1, len(d.Updates)))
		for i, u := range d.Updates {
			records[i] = app.Record{Origin: 1, Client: u.Client, Seq: u.Seq, Payload: u.Payload}
		}
		p = fs.streams[r.machine.App.Previous.Chain].then(records)
		fs.streams[r.machine.App.Chain] = p
	}
	if in := r.epoch.Cluster.Epoch; in > fs.ackedIn.Cluster.Epoch || r.epoch == fs.ackedIn &&
		p.ordinal > fs.acked.ordinal {
		if r.epoch != fs.ackedIn {
			fs.checkEnded(fs.ackedIn, r.epoch)
		}
		fs.acked, fs.ackedIn = p, r.epoch
		if f := fs.all[fs.rng.IntN(len(fs.all))]; !fs.finished && len(f.reads) < 100 { // when others are farthest behind
			f.read()
			fs.sim.After(0, f.step)
		}
	}
	fs.parked[r] = slices.DeleteFunc(fs.parked[r], func(answer func() bool) bool { return answer() })
}

// checkEnded checks that no barrier can get a quorum of read indexes in an epoch while a later one executes.
func (fs *followers) checkEnded(in, later *epoch) {
	marks := 0
	for _, m := range in.machines {
		if m.ByzantineIn(in.Epoch) {
			marks++
		} else if r := m.replica; r != nil && r.epoch == in {
			if _, ok := r.readIndex(); ok {
				marks++
			}
		}
	}
	if marks >= in.Group.Quorum() {
		fs.sim.Fatalf("%d replicas report read indexes of epoch %d while epoch %d is executing", marks, in.Cluster.Epoch,
			later.Cluster.Epoch)
	}
}

// readIndex returns a correct replica's answer to a barrier.
func (r *replica) readIndex() (mark uint64, ok bool) {
	if r.Passive || r.startup.silent || r.uncertain() {
		return 0, false
	}
	return r.Host.Mark()
}

// apply gives the follower's application a batch.
func (f *followerNode) apply(batch []app.Record) {
	for len(batch) > 0 {
		size := min(len(batch), max(1, int(batch[0].Total)))
		next := f.all.streams[f.applied.then(slices.Clone(batch[:size])).chain]
		if next == nil || batch[0].Ordinal != next.ordinal {
			f.all.sim.Fatalf("%s applies an ordinal %d after ordinal %d that no correct replica has executed", f.name,
				batch[0].Ordinal, f.applied.ordinal)
			return
		}
		f.applied, batch = next, batch[size:]
	}
}

// restore installs a checkpoint. In this mode, its digest is the application's state.
func (f *followerNode) restore(c follower.Checkpoint) {
	s, state := f.all.sim, f.all.streams[c.Digest]
	switch {
	case state == nil || state.ordinal != c.Ordinal:
		s.Fatalf("%s resumes with a state of ordinal %d that no correct replica had", f.name, c.Ordinal)
	case state.ordinal < f.applied.ordinal:
		s.Fatalf("%s goes back from ordinal %d to %d", f.name, f.applied.ordinal, state.ordinal)
	case state.ordinal > 0:
		s.Logf("%s resumes from the checkpoint of ordinal %d", f.name, c.Ordinal)
		s.report.Jumps++
		f.applied = state
	}
}

// followerLink is a connection of a follower.
type followerLink struct {
	node      *followerNode
	id        group.ID
	replica   *replica // nil if it is Byzantine
	deception deception
}

// deception is the behaviour of a Byzantine replica towards one follower.
type deception uint8

const (
	lowMarks     deception = iota // and the truth otherwise
	highMarks                     // likewise
	forgedStream                  // with low marks; records, digests and checkpoints fit each other
	endlessOrdinal
	forgetsAll
	staleCheckpoint // and it has forgotten all records
	saysNothing
	deceptions
)

func (f *followerNode) connect(id group.ID, m *machine) *followerLink {
	if m.ByzantineIn(f.epoch.Epoch) {
		return &followerLink{node: f, id: id, deception: deception(f.all.rng.IntN(int(deceptions)))}
	}
	return &followerLink{node: f, id: id, replica: m.replica}
}

// transmit calls arrive at the other end, unless the connection ends first.
func (l *followerLink) transmit(arrive func()) {
	f, fs := l.node, l.node.all
	way := kernel.Span(fs.rng, 0, fs.delay)
	switch {
	case l.replica == nil:
		way /= 10
	case fs.sim.FaultPhase() && fs.rng.IntN(10) == 0:
		way = kernel.Span(fs.rng, 0, 300*time.Millisecond)
	}
	fs.sim.After(way+time.Microsecond, func() {
		if l.id.Index() < len(f.links) && f.links[l.id.Index()] == l {
			arrive()
		}
	})
}

// ask brings a question to the replica. One that has to wait for the stream is parked there.
func (l *followerLink) ask(q follower.Question) {
	fs := l.node.all
	answer := func() (done bool) {
		a := follower.Answer{Topic: q.Topic, Number: q.Number}
		known := false
		if l.replica == nil {
			known = l.answerFalsely(&q, &a)
		} else if !l.replica.Ended {
			known = l.answer(&q, &a)
		}
		if known {
			l.transmit(func() {
				l.node.state.Hear(fs.sim.Now, l.id, &a)
				l.node.step()
			})
		}
		return known || l.replica == nil || q.Topic == follower.Marks || q.Topic == follower.Checkpoints
	}
	l.transmit(func() {
		if !answer() {
			fs.parked[l.replica] = append(fs.parked[l.replica], answer)
		}
	})
}

// answer returns a correct replica's answer, or false if it has none yet.
func (l *followerLink) answer(q *follower.Question, a *follower.Answer) bool {
	r, fs := l.replica, l.node.all
	mark, marks := r.readIndex()
	stable := fs.streams[[32]byte{}]
	if c := r.newest(); c != nil {
		stable = fs.streams[driver.ChainOf(r.machine.Checkpoints.Find(c.Ordinal))]
	}
	switch q.Topic {
	case follower.Marks:
		a.Mark = mark
		return marks
	case follower.Checkpoints:
		a.Checkpoint = stable.checkpoint()
		return marks
	}
	head := fs.streams[r.machine.App.Chain]
	if r.Passive || r.startup.silent || q.Ordinal > head.ordinal {
		return false
	}
	if q.Ordinal > fs.base[r.machine] && q.Ordinal+fs.keeps > stable.ordinal {
		fs.fill(head, q, a)
	}
	return true
}

func (p *prefix) checkpoint() follower.Checkpoint {
	return follower.Checkpoint{Ordinal: p.ordinal, Digest: p.chain, Sum: p.digest.Sum}
}

// fill answers a question with a few ordinals of a stream, or with a part of one.
func (fs *followers) fill(head *prefix, q *follower.Question, a *follower.Answer) {
	last := head.at(min(head.ordinal, q.Ordinal+uint64(fs.rng.IntN(8))))
	for p := last; p.ordinal >= q.Ordinal; p = p.before {
		a.Digests, a.Records = slices.Insert(a.Digests, 0, p.digest), slices.Concat(p.records, a.Records)
	}
	if a.Records = q.Batch(a.Records); len(a.Records) > 0 && fs.rng.IntN(4) == 0 {
		a.Records = a.Records[:1+fs.rng.IntN(len(a.Records))]
	}
}

// answerFalsely returns the answer of a Byzantine replica, which knows the whole history; false for none.
func (l *followerLink) answerFalsely(q *follower.Question, a *follower.Answer) bool {
	fs, head := l.node.all, l.node.all.acked
	if l.deception == forgedStream {
		base := head.at(min(head.ordinal, max(q.Ordinal, 1)-1))
		if q.Topic == follower.Checkpoints {
			base = head
		}
		head = base.then([]app.Record{{Origin: 1, Client: [32]byte{1}, Seq: 1, Payload: []byte("forged")}})
	}
	switch {
	case l.deception == saysNothing:
		return false
	case q.Topic == follower.Marks:
		if l.deception == highMarks {
			a.Mark = 1 << 60
		}
	case q.Topic == follower.Checkpoints:
		if a.Checkpoint = head.checkpoint(); l.deception == staleCheckpoint {
			a.Checkpoint = head.at(uint64(fs.rng.IntN(int(head.ordinal) + 1))).checkpoint()
		}
	case l.deception == forgetsAll || l.deception == staleCheckpoint:
	case l.deception == endlessOrdinal && q.Topic == follower.Records:
		a.Records = []app.Record{{Ordinal: q.Ordinal, Index: q.Index, Total: 1 << 30}}
	case q.Ordinal > head.ordinal:
		return false
	default:
		fs.fill(head, q, a)
	}
	return true
}
