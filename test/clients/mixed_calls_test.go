package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/receipt"
)

// everyKind has a function for each way to use the client.
var everyKind = []func(*mix){
	func(m *mix) { m.submit(m.begin("Submit", "add")) },
	func(m *mix) { m.submit(m.begin("Submit", "large")) },
	func(m *mix) { m.submit(m.begin("Via", "add"), client.Via(1+m.random.IntN(len(m.apps)))) },
	func(m *mix) { m.submit(m.begin("Noted", "add"), client.Noted(func(uint64) error { return nil })) },
	func(m *mix) { m.submitAsync(2 + m.random.IntN(20)) },
	func(m *mix) { m.submitOrdered(2+m.random.IntN(20), nil) },
	func(m *mix) { m.query("get") },
	func(m *mix) { m.queryFails("panic", client.ErrQueryFailed) },
	func(m *mix) { m.queryFails("add", client.ErrNoQuery) },
	(*mix).submitUrgent,
	(*mix).submitFailFast,
	(*mix).reserveAndResume,
	(*mix).cancelUpdate,
	(*mix).cancelWatcher,
	(*mix).watchOnce,
}

// begin starts the record of an update with a new payload.
func (m *mix) begin(kind, operation string) call {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.payloads++
	return call{period: since(time.Now()), kind: kind, payload: fmt.Sprint(operation, " ", m.payloads), least: m.known}
}

// end records a call, and the count that it has revealed.
func (m *mix) end(c call, value []byte, list *[]call) {
	first, _, _ := strings.Cut(string(value[:min(len(value), 20)]), " ")
	count, _ := strconv.Atoi(first) // the verdict reports a malformed value
	c.to = time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known, *list = max(m.known, count), append(*list, c)
}

func (m *mix) endUpdate(c call, r client.Result, err error) {
	c.result, c.err = r, err
	m.end(c, r.Value, &m.updates)
	if err == nil && m.plan.replies == receipts && m.random.IntN(32) == 0 { // verification is most of a run's work
		proof, err := receipt.New(r)
		if err == nil {
			_, err = proof.Verify(receipt.Trust{Cluster: m.files.Config})
		}
		if err != nil {
			m.t.Errorf("the receipt of %q is invalid: %v", c.payload, err)
		}
	}
}

func (m *mix) submit(c call, options ...client.Option) client.Result {
	r, err := m.client.Submit(m.ctx, []byte(c.payload), options...)
	m.endUpdate(c, r, err)
	return r
}

func (m *mix) submitUrgent() {
	c := m.begin("Urgent", "add")
	c.bypasses = true
	m.submit(c, client.Urgent())
}

// submitFailFast may fail only if the cluster is overloaded, which a faulty replica alone cannot feign.
func (m *mix) submitFailFast() {
	c := m.begin("FailFast", "add")
	r, err := m.client.Submit(m.ctx, []byte(c.payload), client.FailFast())
	c.mayFail = errors.Is(err, client.ErrOverloaded) && m.overloaded.Load()
	m.endUpdate(c, r, err)
}

// submitAsync submits updates at once, so that the client signs them in batches.
func (m *mix) submitAsync(count int) {
	var all sync.WaitGroup
	defer all.Wait()
	for range count {
		c := m.begin("SubmitAsync", "add")
		p, err := m.client.SubmitAsync(m.ctx, []byte(c.payload))
		all.Go(func() { m.await(c, p, err) })
	}
}

func (m *mix) await(c call, p *client.Pending, err error) {
	var r client.Result
	if err == nil {
		r, err = p.Result()
	}
	m.endUpdate(c, r, err)
}

// submitOrdered times each update from the result of the previous one. It calls started, if set, at the second result.
func (m *mix) submitOrdered(count int, started func()) {
	calls, payloads := make([]call, count), make([][]byte, count)
	for i := range calls {
		calls[i] = m.begin("SubmitOrdered", "add")
		payloads[i] = []byte(calls[i].payload)
	}
	began := time.Now()
	previous, previousAt := client.Result{}, began
	_ = m.client.SubmitOrdered(m.ctx, payloads, func(i int, r client.Result, err error) { // it reports each error
		if err == nil && cmp.Or(cmp.Compare(r.Ordinal, previous.Ordinal), cmp.Compare(r.Index, previous.Index)) <= 0 {
			m.t.Errorf("%q was executed before its predecessor", calls[i].payload)
		}
		calls[i].from, previous, previousAt = previousAt, r, time.Now()
		m.endUpdate(calls[i], r, err)
		if i == 1 && started != nil {
			started()
		}
	})
	m.note(&m.events.waits, since(began))
}

func (m *mix) resume(c call, number uint64) {
	c.from, c.resumed = time.Now(), true
	p, err := m.client.Resume(m.ctx, number, []byte(c.payload))
	m.await(c, p, err)
}

func (m *mix) reserveAndResume() {
	c := m.begin("Reserve", "add")
	number, err := m.client.Reserve(m.ctx)
	m.end(call{period: c.period, kind: c.kind, err: err, bypasses: true}, nil, &m.others)
	if err == nil {
		c.kind = "Resume"
		m.resume(c, number)
	}
}

// cancelSoon returns a context that ends at about the time of a result, and checks that a call has returned by then.
func (m *mix) cancelSoon(kind string) (ctx context.Context, returned func()) {
	ctx, cancel := context.WithCancel(m.ctx)
	began, wait := time.Now(), m.upTo(2*m.roundTrip()+10*m.plan.linkDelay)
	time.AfterFunc(wait, cancel)
	return ctx, func() {
		if late := time.Since(began) - wait; late > 0 {
			m.t.Errorf("%s returned %v after it was canceled", kind, late)
		}
	}
}

// cancelUpdate resumes half of the updates whose outcome is unknown.
func (m *mix) cancelUpdate() {
	c := m.begin("canceled Submit", "add")
	ctx, returned := m.cancelSoon(c.kind)
	r, err := m.client.Submit(ctx, []byte(c.payload))
	returned()
	c.mayFail = errors.Is(err, context.Canceled)
	m.endUpdate(c, r, err)
	if unknown, ok := errors.AsType[*client.OutcomeUnknownError](err); ok && m.random.IntN(2) == 0 {
		c.kind, c.mayFail = "Resume after Cancel", false
		m.resume(c, unknown.Seq)
	}
}

func (m *mix) cancelWatcher() {
	ctx, returned := m.cancelSoon("QueryAfter")
	defer returned()
	if a, err := m.client.QueryAfter(ctx, 1<<40, []byte("get")); !errors.Is(err, context.Canceled) {
		m.t.Errorf("a query for a distant ordinal returned %+v, error %v", a, err)
	}
}

// beginQuery starts the record of a query. It may take three rounds before it is submitted as an update, and each
// round waits as long again for the replicas beyond a quorum.
func (m *mix) beginQuery(kind, payload string) call {
	c := m.begin(kind, "")
	c.payload, c.extra = payload, 3*2*(m.roundTrip()+m.plan.linkDelay*4+maxCommit)
	if m.plan.views { // two aligned rounds instead, with a step of agreed time each
		c.extra += 3*clientwire.ShortestPeriod + 2*100*time.Millisecond
	}
	return c
}

func (m *mix) query(payload string) client.Answer {
	c := m.beginQuery("Query", payload)
	c.answer, c.err = m.client.Query(m.ctx, []byte(payload))
	m.end(c, c.answer.Value, &m.queries)
	return c.answer
}

func (m *mix) queryFails(payload string, want error) {
	c := m.beginQuery("failing Query", payload)
	if _, err := m.client.Query(m.ctx, []byte(payload)); !errors.Is(err, want) {
		c.err = fmt.Errorf("got the error %v, want %v", err, want)
	}
	m.end(c, nil, &m.others)
}

// queryAfter may take extra time, beyond that of a query.
func (m *mix) queryAfter(ordinal uint64, payload string, extra time.Duration) client.Answer {
	c := m.beginQuery("QueryAfter", payload)
	c.after, c.extra = ordinal, c.extra+extra
	c.answer, c.err = m.client.QueryAfter(m.ctx, ordinal, []byte(payload))
	m.end(c, c.answer.Value, &m.queries)
	return c.answer
}

// watchOnce waits for a change, and makes one.
func (m *mix) watchOnce() {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ordinal := m.query("get").Ordinal
	watcher.Go(func() { m.queryAfter(ordinal, "get", 0) })
	<-time.After(m.upTo(300 * time.Millisecond))
	m.submit(m.begin("Submit", "add"))
	m.submit(m.begin("Submit", "add")) // the answer may have covered the ordinal of the first
}
