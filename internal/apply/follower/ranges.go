package follower

import (
	"maps"
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// The link of one sender may be slower than the load. After a slow answer, a follower that lacks many certified records
// therefore asks different replicas for consecutive ranges of ordinals. The certified digests verify each answer at once.
// When no range is left to ask for, the single sender takes over again. Only it can send an ordinal in parts.

// leastRange is how many bytes of missing records are worth a sender of their own.
const leastRange = BatchBytes / 4

// ranges is the state of fetching from several senders.
type ranges struct {
	senders []rangeSender      // by replica
	ahead   map[uint64]ordinal // verified ordinals that follow a gap
	full    uint64             // bytes of the last answer that ended before the certified ordinals did
	typical time.Duration      // of an answer; 0 while the single sender is in charge
	ended   clock.Instant      // when the single sender last took over
	turn    int                // the replica that is asked next
}

// rangeSender is a replica that may be asked for a range.
type rangeSender struct {
	number   uint64 // of the open question; 0: there is none
	from, to uint64 // the ordinals that its answer should have
	top      uint64 // the last certified ordinal when it was asked
	since    clock.Instant
	took     time.Duration // for its last useful answer
	useless  bool          // it has answered late, or without a whole ordinal
}

func newRanges(replicas int) ranges {
	return ranges{senders: make([]rangeSender, replicas), ahead: map[uint64]ordinal{}, full: BatchBytes,
		ended: clock.Instant(-bulkPatience)}
}

// begin expects answers to take a given time.
func (r *ranges) begin(took time.Duration) {
	r.typical = took
	for i := range r.senders {
		r.senders[i].useless, r.senders[i].took = false, took
	}
}

// deadline is when the range of an open question is given to another replica. The late one gets no further question
// before it has answered, so a silent replica causes one delay.
func (r *ranges) deadline(s *rangeSender) clock.Instant {
	return s.since.Add(min(max(2*r.typical, slowAnswer), mostPatience))
}

// bulkPatience is the least time that a sender of a follower in bulk mode gets for an answer.
const bulkPatience = 2 * time.Second

// PreferThroughput selects bulk mode, for an owner that no read waits for. Replacing a sender after milliseconds would
// fill slow links with answers that are no longer wanted.
func (s *State) PreferThroughput() { s.bulk = true }

// beginRanges hands over from the single sender, unless an ordinal needs that.
func (t *stream) beginRanges(took time.Duration) {
	if t.verified < len(t.certified) && t.certified[t.verified].Bytes <= BatchBytes/2 && !t.presumed {
		t.dropUnverified()
		t.ranges.begin(took)
	}
}

// Missing returns the bytes of the certified records that have not arrived.
func (s *State) Missing() (bytes uint64) {
	for _, d := range s.stream.certified[s.stream.verified:] {
		bytes += d.Bytes
	}
	return bytes
}

// askRanges gives each idle replica a range. It returns false if the single sender is in charge.
func (s *State) askRanges(now clock.Instant) (due clock.Instant, active bool) {
	t, r := &s.stream, &s.stream.ranges
	if s.bulk && r.typical == 0 && now >= r.ended.Add(bulkPatience) && s.Missing() >= 2*leastRange {
		t.beginRanges(bulkPatience)
	}
	if due = clock.Never; r.typical == 0 {
		return due, false
	}
	for range r.senders {
		x, id := &r.senders[r.turn], group.FromIndex(r.turn)
		if x.number == 0 && !x.useless && s.connected.Has(id) && !t.sender.liars.Has(id) {
			if x.from, x.to = t.nextRange(now); x.from == 0 {
				break
			}
			x.since, x.top = now, t.top()
			x.number = s.ask(group.SetOf(id), Question{Topic: Records, Ordinal: x.from, Index: 1})
		}
		r.turn = (r.turn + 1) % len(r.senders)
	}
	for i := range r.senders {
		if x := &r.senders[i]; x.number != 0 && now < r.deadline(x) {
			due = min(due, r.deadline(x))
		}
	}
	if due == clock.Never {
		r.typical, r.ended = 0, now
	}
	return due, r.typical != 0
}

// nextRange returns the first missing ordinals that no replica is expected to send, as many as one answer has. It
// returns zeros if there are too few of them, or if they would exceed the memory for records.
func (t *stream) nextRange(now clock.Instant) (from, to uint64) {
	r, held, bytes := &t.ranges, t.bytes, uint64(0)
	for o := t.verifiedTo() + 1; o <= t.top(); o++ {
		size := t.certified[o-t.taken-1].Bytes
		_, covered := t.ranges.ahead[o]
		covered = covered || slices.ContainsFunc(r.senders, func(x rangeSender) bool {
			return x.number != 0 && x.from <= o && o <= x.to && now < r.deadline(&x)
		})
		switch held += size; {
		case held > mostHeld || size > BatchBytes/2 && !covered:
			return from, to
		case from != 0 && (covered || bytes+size > r.full-r.full/16): // an overlap costs less than a gap
			return from, to
		case covered:
			continue
		case from == 0:
			from = o
		}
		to, bytes = o, bytes+size
	}
	if bytes < leastRange {
		return 0, 0
	}
	return from, to
}

// hearRange takes an answer with records, and reports whether it belongs to a range.
func (t *stream) hearRange(now clock.Instant, id group.ID, a *Answer) bool {
	r := &t.ranges
	x := &r.senders[id.Index()]
	if x.number == 0 || a.Number != x.number {
		return false
	}
	x.number = 0
	last, right := t.keepAhead(x.from, a.Records)
	switch {
	case !right:
		t.sender.liars = t.sender.liars.With(id)
	case last < x.from:
		x.useless = true
	case r.typical != 0:
		x.useless = now >= r.deadline(x)
		if size := Size(a.Records); last < x.top { // a checkpoint or a faulty sender may have cut it short
			r.full = min(max(size, leastRange, r.full-r.full/8), BatchBytes)
		}
		x.took = now.Sub(x.since)
		r.typical = r.median()
	}
	t.joinAhead()
	return true
}

// median returns the median time of the replicas' last answers.
func (r *ranges) median() time.Duration {
	times := make([]time.Duration, len(r.senders))
	for i := range times {
		times[i] = max(r.senders[i].took, 1)
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// keepAhead verifies the records that should begin with an ordinal, and keeps those that are missing. It returns the
// last whole ordinal, and false if one differs from its certified digest.
func (t *stream) keepAhead(from uint64, records []app.Record) (last uint64, right bool) {
	held := t.bytes
	for o := t.verifiedTo() + 1; o < from && o <= t.top(); o++ {
		held += t.certified[o-t.taken-1].Bytes
	}
	for last = from - 1; len(records) > 0 && last < t.top(); last++ {
		count := int(records[0].Total)
		if count < 1 || count > len(records) {
			return last, count >= 1
		}
		own := records[:count:count]
		if records = records[count:]; last < t.verifiedTo() {
			continue
		}
		chain := app.Chain{Sum: t.sum}
		if last > t.taken {
			chain.Sum = t.certified[last-t.taken-1].Sum
		}
		for i := range own {
			chain.Add(own[i])
		}
		got := Digest{chain.Sum, Size(own)}
		if got != t.certified[last-t.taken] {
			return last, false
		}
		if held += got.Bytes; held <= mostHeld {
			t.ranges.ahead[last+1] = ordinal{own, got}
		}
	}
	return last, true
}

// joinAhead moves the ordinals that no longer follow a gap to the held ones.
func (t *stream) joinAhead() {
	ahead := t.ranges.ahead
	maps.DeleteFunc(ahead, func(o uint64, _ ordinal) bool { return o <= t.verifiedTo() })
	if _, ok := ahead[t.verifiedTo()+1]; !ok {
		return
	}
	t.dropUnverified()
	for next, ok := ahead[t.verifiedTo()+1]; ok; next, ok = ahead[t.verifiedTo()+1] {
		delete(ahead, t.verifiedTo()+1)
		t.held, t.verified = append(t.held, next), t.verified+1
		t.chain.Sum, t.bytes, t.forgetful = next.digest.Sum, t.bytes+next.digest.Bytes, 0
	}
}
