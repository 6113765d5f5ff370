package client

import (
	"crypto/sha256"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/choice"
)

// Result is the outcome of an update on which f+1 replicas agree.
type Result struct {
	Epoch   uint32 // epoch in which the update was ordered
	Ordinal uint64 // position in the total order
	Index   uint32 // position within the ordinal, from 1
	Seq     uint64 // the client's sequence number
	Value   []byte // the application's result

	Signed *Signed // the signatures of these replicas; nil without Config.Receipts
}

// Pending is an update in flight.
type Pending struct {
	c      *Client
	seq    uint64
	size   int    // of the payload
	frame  []byte // nil until it is made
	again  bool   // it had its number before
	urgent bool
	via    int                       // the replica that is asked first; 0: the router chooses
	note   func(number uint64) error // is told the number before anything is sent; may be nil
	detach func() bool               // from the context

	deferred bool // frame lacks its signature: each link signs the update, in a batch

	// Written under Client.mu.
	asked    group.Set // replicas that were sent the frame
	last     group.ID  // the last of them
	unsure   group.Set // replicas that have not refused what they were sent last, and may have taken it
	held     group.Set // replicas that were sent it again while unsure: even if they refuse that, they may have the first
	before   bool      // … or somebody in an earlier epoch may have
	early    bool      // a reply was not counted, because the client had not come to its epoch
	voted    group.Set // replicas whose reply was counted
	votes    []vote
	refusals [clientwire.NotClient + 1]group.Set // by reason
	retry    time.Time                           // when to ask another replica
	began    time.Time                           // when it became pending
	expires  time.Time                           // zero: the context says
	prev     *Pending                            // by number
	next     *Pending

	// Also under Client.mu.
	attempt   choice.Attempt // valid unless untimed
	timing    timing
	copyAt    time.Time // when to consider an early copy
	verdictAt time.Time // when to stop waiting for the result of an executed update

	// Written before done is closed.
	done   chan struct{}
	result Result
	err    error
}

// vote is one result and who says so. Only its digest is kept: liars cannot make the client hold large results.
type vote struct {
	digest     [sha256.Size]byte
	count      int
	signatures []Signature // with Config.Receipts
}

// Seq returns the update's sequence number, which identifies it among this client's updates.
// It is 0 for an update that fails with [ErrOverloaded] without having been sent.
func (p *Pending) Seq() uint64 { return p.seq }

// Done returns a channel that is closed when Result no longer blocks.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Result waits for the outcome.
func (p *Pending) Result() (Result, error) {
	<-p.done
	return p.result, p.err
}

// count adds a replica's reply, the first of each, and returns the vote for its result; nil if it was not the first.
func (p *Pending) count(from group.ID, digest [sha256.Size]byte) *vote {
	if p.voted.Has(from) {
		return nil
	}
	p.voted = p.voted.With(from)
	for i := range p.votes {
		if v := &p.votes[i]; v.digest == digest {
			v.count++
			return v
		}
	}
	p.votes = append(p.votes, vote{digest: digest, count: 1})
	return &p.votes[len(p.votes)-1]
}

// anew forgets what replicas said and were asked, whose numbers others may have now.
func (p *Pending) anew() {
	p.before = p.before || p.unsure.Union(p.held) != 0
	p.asked, p.last, p.unsure, p.held, p.voted, p.votes = 0, 0, 0, 0, 0, nil
	p.early, p.timing, p.verdictAt = false, untimed, time.Time{}
	clear(p.refusals[:])
	p.urgent = true // who has the result says it to whoever asks
}

// most is how many replicas said what most of them did.
func (p *Pending) most() (count int) {
	for i := range p.votes {
		count = max(count, p.votes[i].count)
	}
	return count
}

// differ reports whether two correct replicas, of a group in which f may lie, gave different results.
func (p *Pending) differ(f int) bool { return p.voted.Len()-p.most() > f }

// refuse notes a replica's refusal and says what the update failed with, if f+1 replicas say the same: one of them is
// correct. Overloaded and Closing are no such verdict: another replica may take the update.
func (p *Pending) refuse(from group.ID, why clientwire.Why, enough int) error {
	p.refusals[why] = p.refusals[why].With(from)
	if p.refusals[why].Len() < enough {
		return nil
	}
	switch why {
	case clientwire.Expired:
		return ErrSessionExpired
	case clientwire.Oversized:
		if p.again || p.before { // it may have been executed under a higher limit
			return &OutcomeUnknownError{p.seq, ErrOversized}
		}
		return ErrOversized
	case clientwire.BadSignature:
		return ErrBadSignature
	case clientwire.ResultLost:
		return ErrResultLost
	case clientwire.NotClient:
		if p.again || p.before || p.held.Union(p.unsure.Minus(p.refusals[why])) != 0 { // it was one, for all we know
			return &OutcomeUnknownError{p.seq, ErrNotAdmitted}
		}
		return ErrNotAdmitted
	default:
		return nil
	}
}

// withoutResult returns the replicas that say that they have executed the update, and have not sent a result.
func (p *Pending) withoutResult() group.Set {
	return p.refusals[clientwire.Duplicate].Union(p.refusals[clientwire.ResultLost]).Minus(p.voted)
}

// executedBy returns the replicas that say that they have executed the update.
func (p *Pending) executedBy() group.Set { return p.voted.Union(p.withoutResult()) }

// tried returns the replicas that were asked, or have answered without that.
func (p *Pending) tried() group.Set { return p.asked.Union(p.executedBy()).Union(p.busy()) }

// busy is the replicas that do not take the update at present.
func (p *Pending) busy() group.Set {
	return p.refusals[clientwire.Overloaded].Union(p.refusals[clientwire.Closing])
}

// queue is the updates without an outcome, by number.
type queue struct{ first, last *Pending }

// insert puts p in its place, which is nearly always the end.
func (q *queue) insert(p *Pending) {
	after := q.last
	for after != nil && after.seq > p.seq {
		after = after.prev
	}
	p.prev = after
	if after == nil {
		p.next, q.first = q.first, p
	} else {
		p.next, after.next = after.next, p
	}
	if p.next == nil {
		q.last = p
	} else {
		p.next.prev = p
	}
}

func (q *queue) remove(p *Pending) {
	if p.prev == nil {
		q.first = p.next
	} else {
		p.prev.next = p.next
	}
	if p.next == nil {
		q.last = p.prev
	} else {
		p.next.prev = p.prev
	}
	p.prev, p.next = nil, nil
}
