package clients

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// counter is an application that counts updates, and keeps the history against which the calls are checked. The first
// word of a payload selects the operation:
//
//	add N, large N   an update, whose result is the count and the payload; N makes it unique
//	get              a query for the count
//	report           a query that takes longer than Config.Retry
//	panic            a query that panics
type counter struct {
	mix *mix

	mu       sync.Mutex
	executed map[string]execution // by payload
	ordinals []ordinalEnd         // of those that had records
	count    int
	reports  int
}

type execution struct {
	ordinal uint64
	index   uint32
	count   int
}

type ordinalEnd struct {
	ordinal uint64
	count   int
	at      time.Time
}

func resultOf(payload string, count int) []byte {
	result := fmt.Appendf(nil, "%d %s", count, payload)
	if strings.HasPrefix(payload, "large") {
		result = append(result, make([]byte, clientwire.LargeResult)...)
	}
	return result
}

func (a *counter) Deliver(batch []app.Record) (results [][]byte) {
	a.mix.commit()
	for _, r := range batch {
		result, isQuery := a.Query(r.Payload)
		a.mu.Lock()
		if payload := string(r.Payload); r.Update() && !isQuery {
			if _, twice := a.executed[payload]; twice {
				a.mix.t.Errorf("%q was executed twice", payload)
			}
			a.count++
			a.executed[payload], result = execution{r.Ordinal, r.Index, a.count}, resultOf(payload, a.count)
		}
		if last := len(a.ordinals) - 1; last >= 0 && a.ordinals[last].ordinal == r.Ordinal {
			a.ordinals = a.ordinals[:last]
		}
		a.ordinals = append(a.ordinals, ordinalEnd{r.Ordinal, a.count, time.Now()})
		a.mu.Unlock()
		results = append(results, result)
	}
	return results
}

func (a *counter) Query(payload []byte) ([]byte, bool) {
	operation, _, _ := bytes.Cut(payload, []byte(" "))
	if string(operation) == "report" {
		<-time.After(a.mix.reportTime())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch string(operation) {
	case "panic":
		panic("a mistake")
	case "report":
		a.reports++
	case "get":
	default:
		return nil, false
	}
	return strconv.AppendInt(nil, int64(a.count), 10), true
}

func (a *counter) OffersViews(any) bool { return a.mix.plan.views }

func (a *counter) View() (app.View, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return counterView{a, a.count}, nil
}

// counterView has the count of a counter. Its queries overlap later batches under constant writes.
type counterView struct {
	of    *counter
	count int
}

func (counterView) Release() {}

func (v counterView) QueryFrom(_ context.Context, _ [32]byte, payload []byte) ([]byte, bool, error) {
	if m := v.of.mix; m.slowCommits.Load() {
		<-time.After(m.upTo(maxCommit / 10))
	}
	_, ok := v.of.Query(payload)
	return strconv.AppendInt(nil, int64(v.count), 10), ok, nil
}

// period is a time span.
type period struct{ from, to time.Time }

func since(from time.Time) period { return period{from, time.Now()} }

func (p period) length() time.Duration { return p.to.Sub(p.from) }

func (p period) overlaps(others ...period) bool {
	for _, other := range others {
		if p.from.Before(other.to) && other.from.Before(p.to) {
			return true
		}
	}
	return false
}

// call is the record of one call of the client, or of one update of such a call.
type call struct {
	period
	kind    string
	payload string
	err     error

	// Of an update.
	result   client.Result
	resumed  bool
	bypasses bool // a correct replica gets it at once, so h = 0
	mayFail  bool

	// Of a query.
	answer client.Answer
	least  int           // the highest count that any call had returned when it began
	after  uint64        // the argument of QueryAfter
	extra  time.Duration // for its rounds
}

// events are the periods that add terms to the caller's bound.
type events struct {
	holding []period // the faulty replica holds updates
	outages []period // the faulty replica is cut off, and may be replaced as the leader
	waits   []period // updates may wait for a claim, or for a batch of SubmitOrdered
	pauses  []period // no application executes updates
	reports []period // a slow query occupies a worker
	backoff []period // the client may still be backing off from an overload during a pause
}

// verdict checks the calls of a run.
type verdict struct {
	*mix
	history               *counter      // of a correct replica
	withinView, leaderGap time.Duration // B, and v V for the whole run
	lateLarge             period        // of the first large result that the faulty sender has delayed
	worst                 float64       // ratio of a delay to its bound
}

// checkUpdate compares the result or the error of an update with the history.
func (v *verdict) checkUpdate(c call) error {
	e, executed := v.history.executed[c.payload]
	outcome := api.OutcomeOf(c.err, c.resumed)
	switch r := c.result; {
	case c.err != nil && !c.mayFail:
		return c.err
	case outcome == api.Executed && !executed, outcome == api.NotExecuted && executed:
		return fmt.Errorf("executed is %v, but the error is %v", executed, c.err)
	case c.err != nil:
	case r.Ordinal != e.ordinal || r.Index != e.index || !bytes.Equal(r.Value, resultOf(c.payload, e.count)):
		return fmt.Errorf("the result is %.20q at %d.%d, but the history has %+v", r.Value, r.Ordinal, r.Index, e)
	case e.count <= c.least && !c.resumed:
		return fmt.Errorf("it is update %d, but %d were known before the call", e.count, c.least)
	}
	return nil
}

// checkAnswer requires that a query is linearizable, and reflects all updates of the ordinal that it names.
func (v *verdict) checkAnswer(c call) error {
	if c.err != nil {
		return c.err
	}
	if v.plan.views && c.answer.Ordered {
		return errors.New("it was submitted as an update, although the replicas have views")
	}
	count, err := strconv.Atoi(string(c.answer.Value))
	least, most := c.least, 0
	for _, a := range v.correctApps() {
		for _, end := range a.ordinals {
			if end.ordinal <= c.answer.Ordinal {
				least = max(least, end.count)
			}
			if !end.at.After(c.to) {
				most = max(most, end.count)
			}
		}
	}
	if err != nil || count < least || count > most {
		return fmt.Errorf("the answer is %q at ordinal %d (ordered: %v), want %d to %d", c.answer.Value,
			c.answer.Ordinal, c.answer.Ordered, least, most)
	}
	if c.after > 0 && c.answer.Ordinal <= c.after {
		return fmt.Errorf("the answer is of ordinal %d, want one after %d", c.answer.Ordinal, c.after)
	}
	return nil
}

// callersBound is the bound of docs/spec/latency-bound.md for an update in this period.
func (v *verdict) callersBound(p period, bypasses bool) time.Duration {
	replica, faultyHomes := v.withinView, 0
	if p.overlaps(v.events.outages...) {
		replica += v.leaderGap
	}
	if !bypasses && p.overlaps(v.events.holding...) {
		faultyHomes = 1
	}
	return bound.Caller(replica, v.roundTrip(), faultyHomes)
}

// allowance returns the time that a call may take.
func (v *verdict) allowance(c call) time.Duration {
	read := c.extra > 0 && !c.answer.Ordered // no replica can hold it
	limit := v.callersBound(c.period, c.bypasses || read) + c.extra
	if !read && c.overlaps(v.events.waits...) { // only one claim or batch is ahead of it
		limit += v.callersBound(c.period, false)
	}
	for _, pause := range v.events.pauses {
		if c.overlaps(pause) {
			limit += pause.length()
		}
	}
	for _, report := range v.events.reports {
		if read && c.overlaps(report) {
			limit += report.length()
		}
	}
	if c.overlaps(v.events.backoff...) {
		limit += 2 * v.retry()
	}
	if strings.HasPrefix(c.payload, "large") {
		limit += v.retry()/8 + 2*largeTransfer
	}
	return limit
}

// checkDelay compares the duration of a call with its bound. That of QueryAfter counts from the next ordinal.
func (v *verdict) checkDelay(c call) error {
	for _, end := range v.history.ordinals {
		if c.after > 0 && end.ordinal > c.after {
			if end.at.After(c.from) {
				c.from = end.at
			}
			break
		}
	}
	limit := v.allowance(c)
	if c.length() > limit && strings.HasPrefix(c.payload, "large") { // the faulty sender may do this once
		if v.lateLarge.from.IsZero() {
			v.lateLarge = c.period
		}
		if c.overlaps(v.lateLarge) {
			limit += v.retry() + v.roundTrip()
		}
	}
	v.worst = max(v.worst, c.length().Seconds()/limit.Seconds())
	if c.length() > limit {
		return fmt.Errorf("it took %v, and its bound is %v", c.length(), limit)
	}
	return nil
}
