package client

import (
	"bytes"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// One replica, the sender, sends large results, and the others send digests (docs/spec/client-protocol.md). A digest is
// only a short form of a reply: it is counted when the client has a copy with that digest. Client.mu guards all state
// here.

const (
	// maxKept is how many bytes of one replica's copies may wait for digests.
	maxKept = 16 << 20
	// turnShare is the fraction of the retry interval by which the sender's delays may exceed those of another replica.
	turnShare = 8
)

// sending is a replica's record as a source of results.
type sending struct {
	digests bool      // its connection has been asked for digests
	heardAt time.Time // when it last sent a large result or a digest
	kept    int       // bytes of its copies

	chargedTo time.Time        // concurrent waits count once
	deferral  clientwire.Defer // the last one of this session; see repliers.go
	senderRecord
}

// senderRecord is the part of sending that outlasts a link.
type senderRecord struct {
	excluded bool          // it has withheld or falsified a copy
	delays   time.Duration // for which it has kept the client waiting, beyond those of the other replicas
	longest  time.Duration // of the waits in its latest turn as the sender

	replierRecord
}

// largeResult is what a pending update has of a large result.
type largeResult struct {
	digests []digestFrom
	kept    []copyFrom

	since   time.Time // when f+1 replicas had answered; zero before that
	sender  *link     // at that time; nil if there was none
	fetchAt time.Time // when to stop waiting for it; zero if the client does not wait
}

type digestFrom struct {
	clientwire.Digest
	from    *link
	fetched bool
}

type copyFrom struct {
	clientwire.Reply
	from    *link
	content wire.Digest
}

func (p *Pending) ensureCopies() *largeResult {
	if p.copies == nil {
		p.copies = new(largeResult)
	}
	return p.copies
}

// find returns the kept copy with this digest, or nil. w may be nil.
func (w *largeResult) find(content wire.Digest) *copyFrom {
	for i := 0; w != nil && i < len(w.kept); i++ {
		if w.kept[i].content == content {
			return &w.kept[i]
		}
	}
	return nil
}

// deadline returns fetchAt. w may be nil.
func (w *largeResult) deadline() time.Time {
	if w == nil {
		return time.Time{}
	}
	return w.fetchAt
}

func (l *link) maySend() bool { return l != nil && l.report.current && !l.gone && !l.sending.excluded }

// chooseSender returns the sender, or nil if all replicas should send copies. It takes turns among f+1 or more, so that
// a Byzantine one cannot delay the client for much longer than a correct one does.
func (c *Client) chooseSender(now time.Time) *link {
	var best *link
	retry := c.retryInterval()
	limit, enough := c.waitLimit()
	eligible := func(l *link) bool { return l.maySend() && l.sending.longest <= limit }
	for _, l := range c.links {
		active := eligible(l) && now.Sub(l.sending.heardAt) < retry
		if active && (best == nil || l.sending.delays < best.sending.delays) {
			best = l
		}
	}
	switch s := c.sender; {
	case !enough:
		c.sender = nil
	case eligible(s) && (best == nil || s.sending.delays <= best.sending.delays+retry/turnShare):
	case best == nil:
		c.sender = nil
	default:
		least := best.sending.delays
		for _, l := range c.links { // an absent replica saves up no credit
			l.sending.delays = max(0, l.sending.delays-least)
		}
		c.sender, best.sending.longest = best, 0
	}
	return c.sender
}

// waitLimit returns the longest single wait after which a replica still gets turns, and whether f+1 replicas may send.
// Totals alone would let a Byzantine replica cause one long wait for every few hundred short ones of correct replicas.
// The limit follows from the (f+1)-th shortest record, so it leaves f+1 replicas, and f cannot raise it.
func (c *Client) waitLimit() (limit time.Duration, enough bool) {
	waits := make([]time.Duration, 0, group.MaxReplicas)
	for _, l := range c.links {
		if l.maySend() {
			waits = append(waits, l.sending.longest)
		}
	}
	if len(waits) < c.enough() {
		return 0, false
	}
	slices.Sort(waits)
	return 2*waits[c.enough()-1] + c.retryInterval()/turnShare, true
}

// noteCopy asks a replica that has sent a large result for digests, unless it is the sender.
func (c *Client) noteCopy(from *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &from.sending
	s.heardAt = time.Now()
	if sender := c.chooseSender(s.heardAt); sender != nil && sender != from && !s.digests {
		s.digests = from.ask(clientwire.KindRelease, clientwire.DigestsOnly)
	}
}

// ask sends a Release or a Fetch, and reports whether it could.
func (l *link) ask(kind clientwire.Kind, seq uint64) bool {
	return l.report.current && l.report.digests && l.send(clientwire.AppendPing(nil, kind, seq))
}

// takeCopy counts the digests that a large result matches, and keeps it for later ones.
func (c *Client) takeCopy(p *Pending, from *link, r *clientwire.Reply, content wire.Digest) {
	w := p.ensureCopies()
	for _, d := range w.digests {
		if d.Content == content {
			c.countDigest(p, d, *r)
		}
	}
	if c.open[p.seq] == p && w.find(content) == nil && from.sending.kept+len(r.Result) <= maxKept {
		kept := copyFrom{*r, from, content}
		kept.Result = bytes.Clone(r.Result)
		w.kept = append(w.kept, kept)
		from.sending.kept += len(r.Result)
	}
}

// digest handles a Digest frame.
func (c *Client) digest(from *link, frame clientwire.Digest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, d, now := c.open[frame.Seq], digestFrom{Digest: frame, from: from}, time.Now()
	from.sending.heardAt = now
	if p == nil || from.gone || !p.update.Wants(from.id) ||
		slices.ContainsFunc(p.ensureCopies().digests, func(other digestFrom) bool { return other.from == from }) {
		from.ask(clientwire.KindRelease, frame.Seq)
		return
	}
	p.copies.digests = append(p.copies.digests, d)
	if kept := p.copies.find(d.Content); kept != nil {
		c.countDigest(p, d, kept.Reply)
	}
	c.awaitCopy(p, now)
}

func (c *Client) countDigest(p *Pending, d digestFrom, r clientwire.Reply) {
	if c.open[p.seq] == p && !d.from.gone {
		r.Payload = d.Payload
		c.count(p, d.from, &r, d.Content)
	}
}

// awaitCopy fetches the copies that an update lacks, and reports whether it waits for the sender instead. The wait
// begins when f+1 replicas have answered, because a correct one has then executed the update.
func (c *Client) awaitCopy(p *Pending, now time.Time) bool {
	w := p.copies
	if w == nil || len(w.digests) == 0 {
		return false
	}
	retry, answered := c.retryInterval(), p.update.Spent()
	if w.since.IsZero() {
		for _, d := range w.digests {
			answered = answered.With(d.from.id)
		}
		if answered.Len() < c.enough() {
			return false
		}
		w.since, w.sender, w.fetchAt = now, c.chooseSender(now), now.Add(min(retry, p.call.Deadline().Sub(now)/2))
		c.queue.ReviewBy(w.fetchAt)
	}
	late := !now.Before(w.fetchAt)
	if !w.fetchAt.IsZero() && (late || !w.sender.maySend() || p.update.Spent().Has(w.sender.id)) {
		if late {
			p.route.StopMeasuring() // the replica that introduced the update is not to blame
		}
		c.endWait(w, now)
	}
	for i := range w.digests {
		if d := &w.digests[i]; !d.fetched && p.update.Wants(d.from.id) && (w.fetchAt.IsZero() || d.from == w.sender) {
			d.fetched = d.from.ask(clientwire.KindFetch, p.seq)
			d.from.sending.digests = d.from.sending.digests && !d.fetched
		}
	}
	return !w.fetchAt.IsZero()
}

// endWait charges the sender for the time that an update has waited for it.
func (c *Client) endWait(w *largeResult, now time.Time) {
	if w.sender != nil && !w.fetchAt.IsZero() {
		s := &w.sender.sending
		s.delays += min(now.Sub(w.since), now.Sub(s.chargedTo))
		s.longest = max(s.longest, now.Sub(w.since))
		s.chargedTo, s.excluded = now, s.excluded || now.Sub(w.since) >= c.retryInterval()
	}
	w.fetchAt = time.Time{}
}

// dropCopies releases what the client and the replicas hold for an update that has ended, or starts over.
func (c *Client) dropCopies(p *Pending) {
	w := p.copies
	if w == nil {
		return
	}
	c.endWait(w, time.Now())
	agreed, _ := p.update.Agreed()
	if agreed != 0 && w.sender != nil && p.update.Spent().Minus(agreed).Has(w.sender.id) {
		w.sender.sending.excluded = true
	}
	for _, d := range w.digests {
		d.from.ask(clientwire.KindRelease, p.seq)
	}
	for _, kept := range w.kept {
		kept.from.sending.kept -= len(kept.Result)
	}
	p.copies = nil
}
