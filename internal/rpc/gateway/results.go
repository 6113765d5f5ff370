package gateway

import (
	"bytes"
	"log/slog"
	"slices"
	"sort"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

const (
	// smallResult is the largest result that is always encoded at once.
	smallResult = 1 << 10
	// roundBytes is how much a connection encodes ahead of its link, unless one result is larger.
	roundBytes = 64 << 10
	// entryBytes is the charge for a queued result besides its bytes.
	entryBytes = 256
	// minEntries is the least limit of a result queue. A client waits for at most one window of results.
	minEntries = 4096
	// maxSpaceWait is how long a result waits for space in the shared buffer.
	maxSpaceWait = 20 * time.Second
	// spacePoll is how often a writer checks whether the shared buffer has space again.
	spacePoll = 20 * time.Millisecond
)

// resultQueue holds the results that an application has produced faster than a connection carries them. A result is
//
//   - retained, with its bytes, if the shared buffer had space when it arrived;
//   - otherwise a reference, whose bytes are read from the result cache at its turn, and are lost if evicted by then;
//   - finally part of the round that the writer is sending.
//
// All other frames overtake the queue. It is guarded by outbox.mu.
type resultQueue struct {
	entries []queuedResult       // the oldest first
	numbers map[uint64]time.Time // of the entries and the current round, with the time of their arrival
	bytes   int                  // the part of outbox.charged that is for these
	shares  resultShares

	retriedLead int // the bytes by which retried results are ahead of new ones
}

// queuedResult is a reply whose Result is nil if it is a reference.
type queuedResult struct {
	reply.Reply
	size    int // of the result
	since   time.Time
	retried bool // the client has asked for it again, so its caller was still waiting
}

// stale reports whether the caller has probably given up.
func (e *queuedResult) stale(now time.Time) bool {
	if e.retried {
		return now.Sub(e.since) > retriedStaleAfter
	}
	return now.Sub(e.since) > staleAfter
}

func (e *queuedResult) cost() int { return entryBytes + len(e.Result) }

func (o *outbox) chargeResults(n int) {
	o.results.bytes += n
	o.charge(n)
}

// hasResult reports whether the result that a retry asks for is queued or being written. It queues a held one.
func (o *outbox) hasResult(seq uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if i := o.held.index(seq); i >= 0 {
		o.unhold(i, true)
	}
	return o.results.noteRetry(seq)
}

// noteRetry records that the client has asked for a result again, and reports whether that is queued or being written.
func (q *resultQueue) noteRetry(seq uint64) bool {
	since, queued := q.numbers[seq]
	if age := time.Since(since); !queued || age < earliestRetry || age > latestRetry {
		return queued
	}
	first := sort.Search(len(q.entries), func(i int) bool { return !q.entries[i].since.Before(since) })
	for i := first; i < len(q.entries) && q.entries[i].since.Equal(since); i++ {
		q.entries[i].retried = q.entries[i].retried || q.entries[i].Seq == seq
	}
	return true
}

// queueResult queues a result once, however often the client retries. It returns false if the connection is keeping up,
// so that the caller should encode the result itself.
func (o *outbox) queueResult(r reply.Reply) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	q, e := &o.results, queuedResult{Reply: r, size: len(r.Result)}
	switch {
	case o.state != outboxOpen || q.noteRetry(r.Seq):
		return true
	case o.frameBytes()+e.size <= roundBytes:
		return false
	case len(q.entries) >= max(minEntries, 2*o.s.g.cfg.Window): // a client that still waits will retry
		oldest := q.remove(0)
		delete(q.numbers, oldest.Seq)
		o.chargeResults(-oldest.cost())
	}
	e.Result, e.since = nil, time.Now()
	switch {
	case !o.shared.hasSpace(q.bytes, e.size):
	case e.size < reply.AloneBytes:
		e.Result = bytes.Clone(r.Result) // the original may be part of a larger allocation
	default:
		e.Result = r.Result
	}
	q.add(e)
	o.chargeResults(e.cost())
	o.signal()
	return true
}

func (q *resultQueue) add(e queuedResult) {
	if q.numbers == nil {
		q.numbers = map[uint64]time.Time{}
	}
	q.entries, q.numbers[e.Seq] = append(q.entries, e), e.since
	q.shares.arrived += e.size
}

func (q *resultQueue) remove(i int) queuedResult {
	e := q.entries[i]
	q.entries[i] = queuedResult{}
	switch {
	case len(q.entries) == 1:
		q.entries = nil
	case i == 0:
		q.entries = q.entries[1:]
	default:
		q.entries = slices.Delete(q.entries, i, i+1)
	}
	return e
}

// next returns the index of the entry to send, and whether stale and recent results compete. Each kind keeps its order.
// The last entry always counts as recent, because one result can occupy a slow link for longer than staleAfter.
func (q *resultQueue) next(now time.Time) (index int, shared bool) {
	recent := 0
	for recent < len(q.entries)-1 && q.entries[recent].stale(now) {
		recent++
	}
	if q.shares.staleIsNext() {
		return 0, recent > 0
	}
	if q.retriedLead > 0 {
		return q.firstNew(now), recent > 0
	}
	return recent, recent > 0
}

// firstNew returns the index of the first entry that is recent without a retry.
func (q *resultQueue) firstNew(now time.Time) int {
	return sort.Search(len(q.entries)-1, func(i int) bool { return now.Sub(q.entries[i].since) <= staleAfter })
}

// chargeRetried records an entry that leaves the queue. Retried results leave a fifth of their share to new ones,
// because a new call needs this replica's reply if another replica is down.
func (q *resultQueue) chargeRetried(i int, now time.Time) {
	switch e, isNew := &q.entries[i], i >= q.firstNew(now); {
	case isNew && q.retriedLead > 0:
		q.retriedLead -= recentPerStale * e.size
	case !isNew && !e.stale(now) && q.retriedLead <= 0: // a lack of buffer space must not build up a lead
		q.retriedLead += e.size
	}
}

// mayLoad reports whether a reference may take its bytes now. The queue waits for space only until its oldest entry has
// waited for maxSpaceWait, because other connections may hold the buffer by reading slowly on purpose.
func (o *outbox) mayLoad(e *queuedResult) bool {
	return o.shared.mayEncode(e.size) || time.Since(o.results.entries[0].since) >= maxSpaceWait
}

// releaseResults turns the retained results into references, and reports whether there were any.
func (o *outbox) releaseResults() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.results.bytes
	o.sendHeld(time.Now())
	for i := range o.results.entries {
		e := &o.results.entries[i]
		o.chargeResults(-len(e.Result))
		e.Result = nil
	}
	return o.results.bytes < before
}

// takeRound removes the next results from the queue, and returns them with their charge.
func (o *outbox) takeRound() (round []queuedResult, cost int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for q := &o.results; len(q.entries) > 0 && cost < roundBytes; {
		now := time.Now()
		i, shared := q.next(now)
		if e := &q.entries[i]; e.Result == nil && !o.mayLoad(e) {
			i = 0 // it may have its bytes, and free some space
		}
		if e := &q.entries[i]; e.Result == nil {
			stored, known := o.s.g.replies.Get(e.Key)
			if known && !o.mayLoad(e) {
				break
			}
			e.Result = stored.Result
			o.chargeResults(len(e.Result))
		}
		if shared {
			q.shares.noteSent(q.entries[i].size, i == 0, now)
		} else {
			q.shares = resultShares{}
		}
		q.chargeRetried(i, now)
		cost += q.entries[i].cost()
		round = append(round, q.remove(i))
	}
	return round, cost
}

// sendResults writes one round of results, and reports whether there was one.
func (o *outbox) sendResults() bool {
	round, cost := o.takeRound()
	if len(round) == 0 {
		return false
	}
	o.s.g.relieve()
	buf := o.shared.take()
	defer o.shared.give(buf)
	*buf = o.s.appendRound(slices.Grow(*buf, cost), round)
	// A client that has the whole result may ask for it again, so the numbers are released before the last write.
	last := max(0, len(*buf)-smallResult)
	o.send((*buf)[:last])
	o.mu.Lock()
	for i := range round {
		delete(o.results.numbers, round[i].Seq)
	}
	if len(o.results.numbers) == 0 {
		o.results.numbers = nil
	}
	o.mu.Unlock()
	o.send((*buf)[last:])
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state != outboxStopped {
		o.chargeResults(-cost)
	}
	return true
}

// appendRound encodes the results of a round, and releases their bytes.
func (s *session) appendRound(b []byte, round []queuedResult) []byte {
	var toSign []unsigned
	for i := range round {
		switch r := &round[i].Reply; {
		case r.Result == nil:
			s.g.stats.turned.Add(1)
			s.g.log.Warn("a result was evicted before it could be sent; let the client request fewer large results "+
				"at once, or raise queues.reply_bytes", slog.Any("client", s.client))
			b = s.appendRefusal(b, resultLost(r))
		case s.signed:
			toSign = append(toSign, unsigned{r: *r})
		default:
			p := answer(r)
			b = s.appendReply(b, &p)
		}
		round[i].Result = nil
	}
	var signed batch
	if len(toSign) > 0 && s.g.signBatch(&signed, toSign) {
		for i := range toSign {
			p := signed.reply(i, &toSign[i].r)
			b = s.appendReply(b, &p)
		}
	}
	return b
}

// resultLost is the refusal for an executed update whose result cannot be sent.
func resultLost(r *reply.Reply) clientwire.Refused {
	return clientwire.Refused{Seq: r.Seq, Why: clientwire.ResultLost, Before: r.Ordinal + 1, Payload: r.Payload}
}
