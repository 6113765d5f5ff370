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
	// falseResultStrike is the length of the strike for a false result.
	falseResultStrike = 10000 * time.Hour
)

// deferral is the client's state.
type deferral struct {
	repliers group.Set     // empty while all replicas reply at once
	limit    time.Duration // shortAskLimit or longAskLimit; 0 before the first result
	debt     int
	usualLag time.Duration // the part of the usual latency that follows the first replier's reply
}

// replierRecord is a replica's history as a replier. It outlasts a link. Each number is relative to those of the other
// replicas, so that an absent replica saves up no credit.
type replierRecord struct {
	strikes time.Duration // the total length of its strikes; see chargeReplier
	lag     time.Duration // the total by which its replies have followed those of the first replier
}

// replyWait is an update's wait for the repliers. Its times count from Pending.began.
type replyWait struct {
	askAfter time.Duration // when to ask all replicas; 0 if the update is not suited to deferral
	first    time.Duration // when the first replier replied; 0 before that
	awaited  group.Set     // the repliers at the update's start that have not replied yet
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

// chargeReplier ends an update's wait for one replica, if that is an awaited replier. A long wait is a strike. Its
// length excludes the usual latency, because a faulty leader can reply early and so make correct replicas look slow.
func (c *Client) chargeReplier(p *Pending, l *link) {
	w := &p.replies
	if !w.awaited.Has(l.id) {
		return
	}
	took := max(1, time.Since(p.began))
	w.first, w.awaited = cmp.Or(w.first, took), w.awaited.Without(l.id)
	l.sending.lag += took - w.first
	// The timer cuts a mute replier's wait short. A pause of the cluster can end just before it, and blames no replica.
	if took > min(2*w.first, max(w.askAfter, w.first*4/3)) {
		l.sending.strikes += max(1, took-max(w.first, c.router.Usual()))
		l.sending.lag += c.retryInterval() / lagShare // its turn ends even if it remains a candidate
	}
}

// endReplyWait decides how the replicas send the results of the next updates, when one has ended.
func (c *Client) endReplyWait(p *Pending, now time.Time) {
	if p.claims {
		return
	}
	agreed, _ := p.update.Agreed()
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

// judgeRepliers charges the repliers that an answered update has waited for in vain, and the senders of false results.
// It must run before the router counts the update.
func (c *Client) judgeRepliers(p *Pending, now time.Time) {
	agreed, _ := p.update.Agreed()
	if agreed == 0 {
		return
	}
	var lag time.Duration
	if p.replies.first != 0 {
		lag = now.Sub(p.began) - p.replies.first
		for _, l := range c.links {
			c.chargeReplier(p, l)
			if p.update.Voted().Minus(agreed).Has(l.id) {
				l.sending.strikes = falseResultStrike
			}
		}
	} else if now.Sub(p.began) >= p.replies.askAfter {
		// No replier has answered, so none can be measured against another. Their turns end, or a mute one could
		// stay beside a slow one.
		for _, l := range c.links {
			if p.replies.awaited.Has(l.id) {
				l.sending.lag += c.retryInterval() / lagShare
			}
		}
	}
	d := &c.deferral
	p.route.DiscountLag(lag - d.usualLag)
	d.usualLag += (lag - d.usualLag) / time.Duration(4*len(c.open)) // as the usual latency, by a quarter per round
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

// rankRepliers returns the f+1 best candidates, or none if no further one is connected. The candidates are the 2f+k+1
// replicas with the shortest strikes, even if some are disconnected: that must not give a faulty one another turn.
// They take turns by their lag, so a faulty replica cannot use its clean record to delay every update a little. Ties
// go to the replicas after home, which spreads the load.
func (c *Client) rankRepliers() (repliers group.Set) {
	links, enough := append(make([]*link, 0, group.MaxReplicas), c.links...), c.enough()
	slices.SortStableFunc(links, func(a, b *link) int { return cmp.Compare(a.sending.strikes, b.sending.strikes) })
	if len(links) <= enough {
		return 0
	}
	credit := replierRecord{strikes: links[enough-1].sending.strikes}
	longest := links[min(len(links), enough+c.config().spare())-1].sending.strikes
	links = slices.DeleteFunc(links, func(l *link) bool { return !l.report.current || l.sending.strikes > longest })
	if len(links) <= enough {
		return 0
	}
	links = links[:min(len(links), enough+c.config().spare())]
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
