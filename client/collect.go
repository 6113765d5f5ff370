package client

import (
	"context"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// A result needs f+1 signatures, but a receipt outlasts more key changes with all of them. The client therefore accepts
// replies for a short time after it has returned the result. Client.mu guards all state here.

const (
	// collectTime is how long the client accepts further signatures, before stretching.
	collectTime = 500 * time.Millisecond
	// askShare is the fraction of that time after which Collect resubmits the update to the remaining replicas. They
	// reply by themselves only if they were connected when they executed it.
	askShare = 5
	// longWaitInterval is how often Collect waits beyond that fraction for replicas that may all be Byzantine. These could
	// otherwise reply just in time, and delay every receipt by collectTime.
	longWaitInterval = 10 * time.Second
	// maxCollecting limits the bytes of all open collections. Each counts its update and collectionCost.
	maxCollecting, collectionCost = 16 << 20, 4 << 10
)

// collections are the open collections of a client.
type collections struct {
	bySeq        map[uint64]*collection
	bytes        int
	nextLongWait time.Time
}

// collection gathers the signatures on one result that arrive after it.
type collection struct {
	c       *Client
	request *Pending    // a copy of the update for resubmission; nil once the collection is closed
	content wire.Digest // of the agreed reply
	payload wire.Digest // that each signature must name; zero if the first ones do not
	missing []*link     // the replicas that have not replied
	late    []Signature
	ends    time.Time
	timer   *time.Timer
	changed chan struct{} // closed and replaced when missing shrinks
}

func (k *collection) cost() int { return collectionCost + len(k.request.frame) }

// beginCollection opens the collection for an answered update. It returns nil if there is nothing to collect, or no
// space.
func (c *Client) beginCollection(p *Pending, content, payload wire.Digest) *collection {
	if earlier := c.collections.bySeq[p.seq]; earlier != nil {
		earlier.close()
	}
	k := &collection{c: c, content: content, payload: payload,
		request: &Pending{seq: p.seq, size: p.size, frame: p.frame, deferred: p.deferred}}
	agreed, _ := p.update.Agreed()
	for _, l := range c.links {
		if p.update.Spent().Has(l.id) {
			l.missedWait = !agreed.Has(l.id)
		} else {
			k.missing = append(k.missing, l)
		}
	}
	if p.claims || k.missing == nil || c.collections.bytes+k.cost() > maxCollecting {
		return nil
	}
	if c.collections.bySeq == nil {
		c.collections.bySeq = map[uint64]*collection{}
	}
	c.collections.bySeq[p.seq] = k
	c.collections.bytes += k.cost()
	limit := c.stretch(collectTime)
	k.ends, k.changed = time.Now().Add(limit), make(chan struct{})
	k.timer = time.AfterFunc(limit, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		k.close()
	})
	return k
}

// close ends the collection, unless it has ended.
func (k *collection) close() {
	if k.request == nil {
		return
	}
	delete(k.c.collections.bySeq, k.request.seq)
	k.c.collections.bytes -= k.cost()
	k.request = nil
	k.timer.Stop()
	close(k.changed)
}

// wants reports whether a replica's reply is missing. k may be nil.
func (k *collection) wants(from *link) bool { return k != nil && slices.Contains(k.missing, from) }

// add takes a wanted reply, whose signature has been verified. One that names another payload is dropped, because a
// receipt proves its payload only if all signatures name it.
func (k *collection) add(from *link, r *clientwire.Reply, content wire.Digest) {
	if content == k.content && (k.payload == wire.Digest{} || r.Payload == k.payload) {
		k.late, from.missedWait = append(k.late, signatureOf(from.id, &r.Proof)), false
	} else {
		from.missedWait = true
	}
	k.remove(from)
}

// remove ends the wait for a replica that has replied or refused.
func (k *collection) remove(from *link) {
	k.missing = slices.DeleteFunc(k.missing, func(l *link) bool { return l == from })
	if len(k.missing) == 0 {
		k.close()
		return
	}
	close(k.changed)
	k.changed = make(chan struct{})
}

// awaited reports whether a replica's signature is worth a wait: it is connected or still on its first attempt, and did
// not miss the last wait.
func (l *link) awaited() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.why == "" && !l.gone && !l.missedWait
}

// awaited returns the number of missing replicas that are worth a wait.
func (k *collection) awaited() (count int) {
	for _, l := range k.missing {
		if l.awaited() {
			count++
		}
	}
	return count
}

// wait returns the late signatures, when no further one is expected.
func (k *collection) wait(ctx context.Context) []Signature {
	c := k.c
	ask := time.NewTicker(c.stretch(collectTime) / askShare)
	defer ask.Stop()
	var asked []*link
	long := false // this call has claimed the long wait
	c.mu.Lock()
	defer c.mu.Unlock()
	for k.request != nil && !c.closed && ctx.Err() == nil && k.awaited() > 0 {
		changed, due := k.changed, false
		c.mu.Unlock()
		select {
		case <-ask.C:
			due = true
		case <-changed:
		case <-ctx.Done():
		}
		c.mu.Lock()
		now := time.Now()
		expired := !now.Before(k.ends)
		overdue := due && !expired && k.request != nil
		if overdue && !long && k.awaited() <= c.config().F {
			if now.Before(c.collections.nextLongWait) {
				break
			}
			long, c.collections.nextLongWait = true, now.Add(longWaitInterval)
		}
		for _, l := range k.missing {
			switch {
			case expired:
				l.missedWait = true
			case !overdue || k.request.frame == nil || slices.Contains(asked, l):
			case l.submit(k.request):
				asked = append(asked, l)
			}
		}
	}
	return slices.Clone(k.late)
}
