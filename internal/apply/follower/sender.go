package follower

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/choice"
)

// mostHeld is how many bytes of records wait for the application before no more are asked for.
const mostHeld = 16 << 20

// A sender may owe a certified ordinal for a time that doubles whenever one is replaced for that, between these two.
// It never shrinks while an ordinal is missing, so that it grows until the largest comes. Afterwards it shrinks by a
// sixty-fourth, and see wasSlow, delivered and relax.
const (
	leastPatience = 20 * time.Millisecond
	mostPatience  = 10 * time.Second
)

// While no sender owes records, the patience halves in each patienceHalfLife. One slow answer keeps it above
// idlePatience only for records that are large enough to need that.
const (
	patienceHalfLife = 2 * time.Second
	idlePatience     = time.Second
)

// slowestRate is the lowest rate in bytes per second at which a follower makes progress. A reader's connection times
// out at about the same rate.
const slowestRate = 4000

// patienceLimit returns the longest time that a sender may get. That is mostPatience, unless an answer with the missing
// records needs longer at slowestRate, as it can if many readers share a replica's network.reader_bits.
func (s *State) patienceLimit() time.Duration { return max(mostPatience, s.slowestAnswer()) }

// slowestAnswer returns the time of an answer with the missing records at slowestRate.
func (s *State) slowestAnswer() time.Duration {
	return time.Duration(min(s.Missing(), BatchBytes)) * time.Second / slowestRate
}

// slowAnswer is a time after which the next sender takes over although this one was in time. Patience shrinks slowly
// after a pause of the network, and a liar could use all of it for minutes; see wasSlow.
const slowAnswer = 250 * time.Millisecond

// harmlessLag is by how much records may follow their certification before other senders get trials.
const harmlessLag = 2 * time.Millisecond

// sender is the replica that is asked for records. The ranking chooses it. Only one replica sends at a time, and a
// change discards a partial ordinal, so the time that it gets is the patience instead of the ranking's delay.
type sender struct {
	ranking *choice.Ranking
	attempt choice.Attempt
	paid    bool // it has sent what it owed, and the ranking has not heard of that

	id     group.ID // 0: there was none yet
	number uint64   // of the open question; 0: there is none
	spent  bool     // the next one takes over
	last   uint64   // after this ordinal it does, because this one was slow; 0: it was not
	askAt  clock.Instant
	liars  group.Set
	slow   group.Set // the senders that were slow since one has brought an ordinal quickly

	patience time.Duration
	before   time.Duration // the patience before a sender was late for the missing ordinals; 0: none was
	needed   time.Duration // twice the time that the last ordinals took
	idleFrom clock.Instant // when those came; 0 while a sender owes more
	idle     time.Duration // the time without such a debt that has yet to halve the patience
	owes     uint64        // what was certified when its time began; 0: nothing
	since    clock.Instant // when that was
	had      uint64        // the last ordinal that was verified then
	sent     uint64        // bytes since then
	longest  time.Duration // of its slow answers
}

// dropUnverified drops the records that nobody has vouched for, so that the next sender is blamed only for its own.
func (t *stream) dropUnverified() {
	clear(t.held[t.verified:])
	t.held, t.partial, t.chain.Sum, t.bytes = t.held[:t.verified], ordinal{}, t.sum, 0
	for i := range t.held {
		t.chain.Sum, t.bytes = t.held[i].digest.Sum, t.bytes+t.held[i].digest.Bytes
	}
	t.sender.number, t.sender.owes = 0, 0
}

// lied gives up a sender for the rest of the epoch.
func (t *stream) lied() {
	t.sender.liars, t.sender.spent = t.sender.liars.With(t.sender.id), true
	t.dropUnverified()
}

// askRecords asks the sender for the next records, or the next sender.
func (s *State) askRecords(now clock.Instant) (due clock.Instant) {
	if due, active := s.askRanges(now); active {
		return due
	}
	t, from := &s.stream, &s.stream.sender
	if s.bulk {
		from.patience = max(from.patience, bulkPatience)
	}
	if late := from.owes != 0 && now >= from.deadline(); late && from.attempt.Trial {
		from.spent = true
	} else if late {
		from.before = cmp.Or(from.before, from.patience)
		from.spent, from.patience = true, min(2*from.patience, s.patienceLimit())
	}
	if !s.chooseSender(now) {
		return clock.Never
	}
	if t.bytes >= mostHeld && t.verified > 0 {
		from.owes = 0
		return clock.Never
	}
	if now < from.askAt {
		return from.askAt
	}
	// One answer beyond what is certified is all that a liar can make the follower hold.
	if from.number == 0 && t.verified == len(t.held) && (len(t.partial.records) == 0 || t.verified < len(t.certified)) {
		t.ranges.senders[from.id.Index()].number = 0 // a replica answers only the last question
		from.number = s.ask(group.SetOf(from.id), Question{Topic: Records, Ordinal: t.taken + uint64(len(t.held)) + 1,
			Index: uint32(len(t.partial.records)) + 1})
	}
	if t.verified >= len(t.certified) {
		return clock.Never
	}
	if from.owes == 0 {
		from.owes, from.since, from.had, from.sent = t.top(), now, t.verifiedTo(), 0
		s.relax(now)
		if from.patience > mostPatience {
			from.patience = min(from.patience, s.patienceLimit())
		}
	}
	return from.deadline()
}

// delivered follows the answer that completes what a sender owed. If that was quick, the senders that were late before
// it were at fault and not the links, so their doublings are undone.
func (f *sender) delivered(now clock.Instant, took time.Duration) {
	f.needed, f.idleFrom = 2*max(took, f.longest), now
	if f.before != 0 {
		f.patience, f.before = min(f.patience, max(f.before, f.needed)), 0
	}
}

// relax shrinks the patience for the time in which no records were missing, so that a quiet cluster forgets a pause of
// the network.
func (s *State) relax(now clock.Instant) {
	from := &s.stream.sender
	if from.idleFrom == 0 {
		return
	}
	idle := from.idle + now.Sub(from.idleFrom)
	from.idleFrom, from.idle = 0, idle%patienceHalfLife
	least := max(leastPatience, min(from.needed, max(idlePatience, s.slowestAnswer())))
	if s.bulk {
		least = max(least, bulkPatience)
	}
	from.patience = min(from.patience, max(least, from.patience>>(idle/patienceHalfLife)))
}

// deadline is when the sender loses its place if it still owes records.
func (f *sender) deadline() clock.Instant {
	if f.attempt.Trial {
		return f.since.Add(min(f.patience, f.ranking.Delay()))
	}
	return f.since.Add(f.patience)
}

// chooseSender reports to the ranking how the sender has done, and follows its choice; false if no replica can send.
func (s *State) chooseSender(instant clock.Instant) bool {
	t, from, now := &s.stream, &s.stream.sender, time.Duration(instant)
	able := s.connected.Minus(from.liars)
	usable := func(i int) bool { return able.Has(group.FromIndex(i)) }
	failed, paid := from.spent || !able.Has(from.id), from.paid
	if from.paid, from.attempt.Began = false, now; paid || from.owes != 0 {
		from.attempt.Began = time.Duration(from.since)
	}
	switch {
	case able == 0:
		t.dropUnverified()
		return false
	case from.spent:
		from.ranking.Missed(from.attempt, from.attempt.Replica, now)
	case failed:
	case paid && len(t.partial.records) == 0:
		from.ranking.Done(from.attempt, now)
	default:
		return true
	}
	if from.attempt = from.ranking.Current(now, usable); !failed && from.ranking.Usual() > harmlessLag {
		if trial, ok := from.ranking.Trial(now, usable); ok {
			from.attempt = trial
		}
	}
	if id := group.FromIndex(from.attempt.Replica); failed || id != from.id {
		t.dropUnverified()
		from.id, from.spent, from.last, from.longest = id, false, 0, 0
	}
	return true
}

func (t *stream) hearRecords(now clock.Instant, id group.ID, a *Answer) {
	from := &t.sender
	if t.hearRange(now, id, a) || id != from.id || from.number == 0 || a.Number != from.number {
		return
	}
	if from.number = 0; len(a.Records) == 0 {
		if t.forgetful.Has(id) { // all may have had their turn
			from.askAt = now.Add(leastPatience)
		}
		t.forgetful, from.spent = t.forgetful.With(id), true
		return
	}
	t.forgetful = t.forgetful.Without(id)
	had, slow := t.verified, from.owes != 0 && now >= from.since.Add(slowAnswer)
	owed, took := from.owes != 0, now.Sub(from.since)
	if slow {
		t.wasSlow(took)
	}
	p := &t.partial
	for i := range a.Records {
		r := &a.Records[i]
		t.chain.Add(*r)
		size := Size(a.Records[i : i+1])
		p.records, p.digest.Bytes, from.sent = append(p.records, *r), p.digest.Bytes+size, from.sent+size
		if r.Index == r.Total {
			p.digest.Sum = t.chain.Sum
			t.held, t.bytes, *p = append(t.held, *p), t.bytes+p.digest.Bytes, ordinal{}
		}
	}
	if t.verify(); from.last != 0 && t.verifiedTo() >= from.last {
		from.spent, from.patience = true, min(from.patience, max(from.patience/2, 2*from.longest))
	} else if !slow && t.verified > had {
		from.slow = 0
	}
	if owed && from.owes == 0 && t.verified > had {
		from.delivered(now, took)
	}
	if t.joinAhead(); slow && t.verified > had {
		t.beginRanges(took)
	}
}

// wasSlow lets the next sender take over: at once, unless all others have had a turn since this one was slow. Then the
// links are, and it may end its ordinal, for which every sender would need several slow answers.
//
// On such links a silent replica has a turn after every few answers, and doubles the patience each time. So a slow
// sender that has brought an ordinal takes the patience back, towards twice its longest answer.
func (t *stream) wasSlow(took time.Duration) {
	from := &t.sender
	if from.longest = max(from.longest, took); from.last == 0 {
		from.spent = from.spent || !from.slow.Has(from.id)
		from.slow, from.last = from.slow.With(from.id), t.verifiedTo()+1
	}
}

// verify compares the records that are here with what is certified.
func (t *stream) verify() {
	for ; t.verified < min(len(t.held), len(t.certified)); t.verified++ {
		if t.held[t.verified].digest != t.certified[t.verified] {
			t.lied()
			return
		}
		if t.verified+1 == len(t.certified) { // not before: a liar could give a record now and then
			t.forgetful = 0
		}
	}
	if next := len(t.held); next < len(t.certified) && t.partial.digest.Bytes >= t.certified[next].Bytes {
		t.lied() // its ordinal has no end
		return
	}
	if from := &t.sender; from.owes != 0 && (t.verifiedTo() >= from.owes || from.sent >= BatchBytes/2) {
		if from.owes = 0; t.verifiedTo() > from.had {
			from.paid, from.patience = true, max(leastPatience, from.patience-from.patience/64)
		}
	}
}

// verifiedTo is the last ordinal whose records are here, or were taken, and are as certified.
func (t *stream) verifiedTo() uint64 { return t.taken + uint64(t.verified) }
