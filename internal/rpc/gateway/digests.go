package gateway

import (
	"io"
	"slices"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

const (
	// maxHold is how long a held result waits for its Release, before it is sent.
	maxHold = 20 * time.Second
	// Held results may fill the shared buffer up to the first fraction, and those of one connection the second.
	allHeldShare, heldShare = 4, 8
)

// A held result must not keep other results in memory.
const _ uint = clientwire.LargeResult - reply.AloneBytes

// heldResults are the results for which a client gets digests. The replica that should send the copy may be faulty, and
// the result cache may evict them before the client notices that. They are charged like queued results, and guarded by
// outbox.mu.
type heldResults struct {
	wanted    bool           // the client has asked for digests
	entries   []queuedResult // the oldest first
	announced int            // the number of entries whose digests the writer has taken
}

// hold keeps a result and has its digest sent. It returns false if the result itself must be sent.
func (o *outbox) hold(r reply.Reply) bool {
	if len(r.Result) < clientwire.LargeResult || len(r.Result) > clientwire.MaxResult || o.s.signed {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	e := queuedResult{Reply: r, size: len(r.Result), since: time.Now()}
	full := o.shared.charged.Load()+int64(e.cost()) > o.shared.limit/allHeldShare ||
		int64(o.results.bytes+e.cost()) > o.shared.limit/heldShare
	if !o.held.wanted || o.state != outboxOpen || full || o.held.index(r.Seq) >= 0 {
		return false
	}
	o.held.entries = append(o.held.entries, e)
	o.chargeResults(e.cost())
	o.signal()
	return true
}

func (h *heldResults) index(seq uint64) int {
	return slices.IndexFunc(h.entries, func(e queuedResult) bool { return e.Seq == seq })
}

// unhold ends the hold on entry i, and queues its result if send is set. The caller holds o.mu.
func (o *outbox) unhold(i int, send bool) {
	h, q := &o.held, &o.results
	e := h.entries[i]
	h.entries = slices.Delete(h.entries, i, i+1)
	if i < h.announced {
		h.announced--
	}
	if _, queued := q.numbers[e.Seq]; queued || !send {
		o.chargeResults(-e.cost())
		return
	}
	e.since = time.Now()
	q.add(e)
	o.signal()
}

// sendHeld queues the results that have been held since the given time or longer. The caller holds o.mu.
func (o *outbox) sendHeld(since time.Time) {
	for len(o.held.entries) > 0 && !o.held.entries[0].since.After(since) {
		o.unhold(0, true)
	}
}

// announce queues the digests of new held results. The writer calls it, so that hashing does not delay the application.
func (o *outbox) announce() {
	o.mu.Lock()
	if len(o.held.entries) == 0 {
		o.mu.Unlock()
		return
	}
	o.sendHeld(time.Now().Add(-maxHold))
	fresh := slices.Clone(o.held.entries[o.held.announced:])
	o.held.announced = len(o.held.entries)
	o.mu.Unlock()
	for i := range fresh {
		p := answer(&fresh[i].Reply)
		d := clientwire.DigestOf(&p)
		o.s.g.stats.replies.Add(1)
		o.append(func(b []byte) []byte { return clientwire.AppendDigest(b, d) })
	}
}

// readRelease handles a Release frame, or a Fetch.
func (s *session) readRelease(fetch bool) error {
	var body [8]byte
	if _, err := io.ReadFull(s.in, body[:]); err != nil || !s.writes {
		return err
	}
	seq, err := clientwire.ParsePing(body[:])
	o := &s.out
	o.mu.Lock()
	o.held.wanted = !fetch && (o.held.wanted || seq == clientwire.DigestsOnly)
	i := o.held.index(seq)
	if i >= 0 {
		o.unhold(i, fetch)
	}
	o.mu.Unlock()
	if i >= 0 || !fetch {
		return err
	}
	if s.awaitQuota() {
		s.fetch(seq, s.deliver)
	}
	return err
}
