package client

import (
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// In an aligned round, the replicas answer as of the first ordinal of the next period of agreed time, so that their
// answers are equal under writes. See docs/spec/client-protocol.md#aligned-queries.
const (
	// alignAfter is how long unaligned rounds may take in all. A cheap query usually succeeds in one of them, sooner
	// than the next period begins.
	alignAfter = clientwire.ShortestPeriod / 4
	// periodsPerRound relates the first period to the cost of the query, which a missed period would waste.
	periodsPerRound = 8
	// mostCopies of an aligned query may be unanswered at a replica: that of this round, and an earlier one.
	mostCopies = 2
	// alignedRound is the length of an aligned round without a quorum: only answers end it.
	alignedRound = 24 * time.Hour
)

// alignment is what a reading needs to choose its period.
type alignment struct {
	roundTrip time.Duration
	asked     time.Time     // when the replicas began the work of this round, which may have been repeated since
	wasted    time.Duration // in rounds with unequal results
	results   group.Set     // replicas that have answered as of an ordinal since then
	completed int           // rounds with f+1 results; unlike reading.rounds, it does not count timeouts
	copies    []copyCount   // by link
}

// copyCount counts the copies of a query that a connection has not answered.
type copyCount struct {
	connection uint64
	unanswered int
}

func (r *reading) aligned() bool { return r.query.Period != 0 }

// choosePeriod is called at the end of each round that has no accepted answer.
func (r *reading) choosePeriod(now time.Time) {
	if r.owed && r.heard.Len() < r.group.Quorum() {
		return
	}
	took, results := now.Sub(r.asked), r.results.Len()
	r.asked, r.results = now, 0
	if results < r.group.OneCorrect() {
		return
	}
	// The first results were requested without a barrier, so equal ones may only be too old. Later, equality means
	// nothing, because a Byzantine replica can repeat a correct result as of an old ordinal.
	r.completed++
	tooOld := r.completed == 1 && !r.tally.Differ()
	if tooOld || !r.tally.UseViews() {
		return
	}
	r.wasted += took
	if r.aligned() {
		r.query.Period = clientwire.PeriodOf(2 * r.query.Period)
	} else if r.wasted >= alignAfter {
		r.query.Period = clientwire.PeriodOf(max(r.roundTrip, took/periodsPerRound))
	}
}

// send queues this round's query on a link, unless the replica has too many copies. The caller holds l.mu.
func (r *reading) send(i int, l *link) {
	copies := &r.copies[i]
	if copies.connection != l.connection.number {
		*copies = copyCount{connection: l.connection.number}
	}
	if r.aligned() && copies.unanswered >= mostCopies {
		return
	}
	q := r.query
	if !r.tally.Marked().Has(l.id) {
		q.AtLeast = r.tally.Floor // its mark may be the one that undoes a lie, and must not wait for that
	}
	if !l.connection.aligns {
		q.Period = 0
	}
	copies.unanswered++
	l.buf, r.sent[i] = clientwire.AppendQuery(l.buf, &q), sentQuery{l.connection.number, q.AtLeast, queryOwed}
	signal(l.wake)
}
