package client

import (
	"cmp"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/choice"
)

// Only f+1 replicas, the repliers, must send each result at once. The others may defer their results, and the client
// asks for those when an update is late (docs/spec/client-protocol.md). Client.mu guards all state here.

const (
	// The client asks all replicas for a result after askFactor times the usual latency, and so before it blames the
	// replica that introduced the update. It waits at least minAskTime, and at most the limit that it has announced.
	askFactor  = 3
	minAskTime = 25 * time.Millisecond
	// A replica defers only if that limit is below its latency bound. These two suit the presets lan and local.
	shortAskLimit, longAskLimit = 400 * time.Millisecond, 1600 * time.Millisecond

	// maxDeferredUpdates is the number of pending updates above which their results share writes anyway.
	maxDeferredUpdates = 8
	// Asking costs a replica as much as deferring askCost results saves. The client stops deferring at a debt of
	// maxAskDebt, and begins again when that is paid.
	askCost, maxAskDebt = 3, 12

	// lagShare is the fraction of the retry interval by which a replier's total lag may exceed that of another replica.
	lagShare = 2
	// falseResultStrikes is the penalty for a false result.
	falseResultStrikes = 1 << 20
)

// deferral is the client's state.
type deferral struct {
	repliers group.Set     // empty while all replicas reply at once
	limit    time.Duration // shortAskLimit or longAskLimit; 0 before the first result
	debt     int
}

// replierRecord is a replica's history as a replier. It outlasts a link. Each number is relative to those of the other
// replicas, so that an absent replica saves up no credit.
type replierRecord struct {
	strikes int           // updates whose latency it has doubled, or has prolonged until their timer
	lag     time.Duration // the total by which its replies have followed those of the first replier
}

// replyWait is an update's wait for the repliers. Its times count from Pending.began.
type replyWait struct {
	askAfter time.Duration // when to ask all replicas; 0 if the update is not suited to deferral
	first    time.Duration // when the first replier replied; 0 before that
	awaited  group.Set     // the repliers at the update's start that have not replied yet
	slow     group.Set     // those that have earned a strike
}

// beginReplyWait sets the timer of a new pending update.
func (c *Client) beginReplyWait(p *Pending) {
	if p.claims { // their results are never deferred
		return
	}
	if p.route.Urgent || p.again || len(c.open) > maxDeferredUpdates {
		c.askAll(p)
		return
	}
	longest := min(c.deferral.limit, c.retryInterval()*4/5, p.call.Deadline().Sub(p.began)/2)
	p.replies = replyWait{askAfter: min(max(askFactor*c.router.Usual(), minAskTime), longest),
		awaited: c.deferral.repliers}
	if at := p.askAt(); !at.IsZero() {
		c.queue.ReviewBy(at)
	}
}

// askAt returns when to call askAll, or zero if all replicas were to reply at once.
func (p *Pending) askAt() time.Time {
	if p.replies.awaited == 0 && p.replies.first == 0 {
		return time.Time{}
	}
	return p.began.Add(p.replies.askAfter)
}

// askAll has all replicas send the result of an update, now or when they have it.
func (c *Client) askAll(p *Pending) {
	for _, l := range c.links {
		if allowed := l.sending.deferral; allowed.Covers(p.seq) {
			allowed.From = p.seq + 1
			l.allowDeferral(allowed)
		}
	}
}

// allowDeferral sends a Defer. A full buffer must not hold it back, because a result may depend on it.
func (l *link) allowDeferral(allowed clientwire.Defer) {
	l.sending.deferral = allowed
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.up {
		l.buf = clientwire.AppendDefer(l.buf, allowed)
		signal(l.wake)
	}
}

// chargeReplier ends an update's wait for one replica, if that is an awaited replier.
func (p *Pending) chargeReplier(l *link) {
	w := &p.replies
	if !w.awaited.Has(l.id) {
		return
	}
	took := max(1, time.Since(p.began))
	w.first, w.awaited = cmp.Or(w.first, took), w.awaited.Without(l.id)
	l.sending.lag += took - w.first
	// The timer cuts a mute replier's wait short. A pause of the cluster can end just before it, and blames no replica.
	if took > min(2*w.first, max(w.askAfter, w.first*4/3)) {
		w.slow = w.slow.With(l.id)
	}
}

// endReplyWait updates the replicas' records when an update ends, and chooses the repliers for the next ones.
func (c *Client) endReplyWait(p *Pending, now time.Time) {
	if p.claims {
		return
	}
	agreed, _ := p.update.Agreed()
	if agreed != 0 && p.replies.first != 0 {
		c.judgeRepliers(p, agreed)
	}
	d := &c.deferral
	if agreed != 0 && now.Sub(p.began) < p.replies.askAfter {
		d.debt = max(0, d.debt-1)
	} else if d.limit != 0 {
		d.debt = min(d.debt+askCost, maxAskDebt)
	}
	switch usual := c.router.Usual(); {
	case usual > shortAskLimit/2:
		d.limit = longAskLimit
	case usual < shortAskLimit/3 || d.limit == 0:
		d.limit = shortAskLimit
	}
	c.chooseRepliers()
}

// judgeRepliers charges the repliers that an answered update has waited for in vain, and gives out the strikes.
func (c *Client) judgeRepliers(p *Pending, agreed group.Set) {
	wrong := p.update.Voted().Minus(agreed)
	for _, l := range c.links {
		p.chargeReplier(l)
		if wrong.Has(l.id) {
			l.sending.strikes = falseResultStrikes
		} else if wrong == 0 && p.replies.slow.Has(l.id) { // a false reply can be early, and make all others look slow
			l.sending.strikes++
			l.sending.lag += c.retryInterval() / lagShare // its turn ends even if it remains a candidate
		}
	}
}

// deferralHelps reports whether the next updates should have only f+1 repliers. Between sites the latency is that of
// the network, and waiting for particular replicas would raise it.
func (c *Client) deferralHelps() bool {
	cfg, d := c.config(), &c.deferral
	pays := d.debt == 0 && d.limit != 0 || d.repliers != 0 && d.debt < maxAskDebt
	if !pays || cfg.SignedReplies || cfg.Quiet {
		return false
	}
	distant := choice.Distant(c.RoundTrip(), 0) && c.RoundTrip() > c.router.Usual()/10
	return !distant && (cfg.source == nil || !capacity.WideArea(*cfg.source))
}

// chooseRepliers selects the repliers, and tells the replicas whose role changes. Results of pending updates are not
// deferred by this, because their timers are already set.
func (c *Client) chooseRepliers() {
	d := &c.deferral
	if c.deferralHelps() {
		d.repliers = c.rankRepliers()
	} else {
		d.repliers = 0
	}
	standby := clientwire.Defer{From: 1, Limit: d.limit}
	if last := c.queue.last; last != nil {
		standby.From = last.seq + 1
	}
	for _, l := range c.links {
		var want clientwire.Defer
		if d.repliers != 0 && !d.repliers.Has(l.id) {
			want = standby
		}
		if l.report.current && l.crosses && l.sending.deferral.Limit != want.Limit { // crosses: it has EpochALPN
			l.allowDeferral(want)
		}
	}
}

// rankRepliers returns the f+1 best replicas, or none if no others are connected. The candidates are the 2f+k+1 with
// the fewest strikes. These include f+1 correct ones, and take turns by their lag, so a faulty replica cannot use its
// clean record to delay every update a little. Ties go to the replicas after home, which spreads the load.
func (c *Client) rankRepliers() (repliers group.Set) {
	links, enough := make([]*link, 0, group.MaxReplicas), c.enough()
	for _, l := range c.links {
		if l.report.current && !l.gone {
			links = append(links, l)
		}
	}
	if len(links) <= enough {
		return 0
	}
	slices.SortStableFunc(links, func(a, b *link) int { return a.sending.strikes - b.sending.strikes })
	links = links[:min(len(links), enough+c.config().spare())]
	credit := replierRecord{strikes: links[enough-1].sending.strikes}
	allowance := c.retryInterval() / lagShare
	lag := func(l *link) time.Duration {
		if c.deferral.repliers.Has(l.id) {
			return l.sending.lag - allowance
		}
		return l.sending.lag
	}
	slices.SortStableFunc(links, func(a, b *link) int { return cmp.Compare(lag(a), lag(b)) })
	for _, l := range links[:enough] {
		repliers = repliers.With(l.id)
		if !c.deferral.repliers.Has(l.id) {
			credit.lag = l.sending.lag
		}
	}
	for _, l := range c.links {
		s := &l.sending
		s.strikes, s.lag = max(0, s.strikes-credit.strikes), max(0, s.lag-credit.lag)
	}
	return repliers
}
