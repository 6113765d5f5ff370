package clients

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/choice"
)

// stress is a workload in which one kind of call could starve or mislead the others.
type stress struct {
	name string
	run  func(*mix)
	// harden changes a plan to the conditions in which that is most likely. It may be nil.
	harden func(*plan)
}

var stresses = []stress{
	{"constant writes", (*mix).watchConstantWrites, func(p *plan) {
		p.place(time.Millisecond, p.home)
		p.behaviours[2] = noReplies // three answers differ more often than four
		if p.views {
			p.behaviours[2] = falseAnswers
		}
	}},
	{"surplus watchers", (*mix).watchInExcess, nil},
	{"ordered stream", (*mix).streamInOrder, func(p *plan) {
		p.place(50*time.Millisecond, p.home)
		p.behaviours[2], p.slowDial = falseResults, false // keeps the bound low
	}},
	{"large results", (*mix).fetchLargeResults, func(p *plan) {
		p.place(time.Millisecond, p.faulty)
		p.replies = plainReplies // signed replies have no sender
	}},
	{"slow query", (*mix).querySlowly, nil},
	{"short pauses", (*mix).pauseBriefly, func(p *plan) {
		p.faulty, p.slowDial = (p.home+1)%4+1, false
		p.place(time.Millisecond, p.home)
		p.distances[p.home%4] += time.Millisecond // the replica between those two answers last
	}},
}

// submitFirst submits updates as soon as all replicas are connected. They wait for the client's first claim.
func (m *mix) submitFirst() {
	wait.Until(m.t, "all connections", func() bool {
		return !slices.ContainsFunc(m.client.Replicas(), func(s client.Status) bool { return !s.Connected })
	})
	began := time.Now()
	m.submitAsync(4)
	m.note(&m.events.waits, since(began))
}

// callEveryKind makes each kind of call once, at a random time within the given one, and waits for all.
func (m *mix) callEveryKind(within time.Duration) {
	var all sync.WaitGroup
	for _, kind := range everyKind {
		all.Go(func() {
			<-time.After(m.upTo(within))
			kind(m)
		})
	}
	all.Wait()
}

// watchConstantWrites keeps the replicas' answers from matching, so that the client submits its queries as updates, or
// aligns them if the replicas have views.
func (m *mix) watchConstantWrites() {
	m.slowCommits.Store(true)
	defer m.slowCommits.Store(false)
	var writers, watchers sync.WaitGroup
	var stop atomic.Bool
	var ordered atomic.Int32
	for range 12 {
		watchers.Go(func() {
			for a := m.query("get"); !stop.Load() && !m.t.Failed(); {
				<-time.After(m.upTo(maxCommit)) // or all watchers would get the same answers
				a = m.queryAfter(a.Ordinal, "get", 0)
				if a.Ordered {
					ordered.Add(1)
				}
			}
		})
	}
	interval := max(time.Millisecond, m.roundTrip()/50) // an ordinal then has several updates
	writers.Go(func() { m.callEveryKind(300 * interval) })
	most := 300
	if m.plan.hardened { // answers often match by chance
		most = 5000
	}
	for i := 0; i < 300 || i < most && ordered.Load() < 8 && m.aligned.Load() < 48; i++ {
		writers.Go(func() { m.submit(m.begin("Submit", "add")) })
		<-time.After(interval)
	}
	writers.Wait()
	stop.Store(true)
	m.submit(m.begin("Submit", "add")) // ends the last waits
	m.submit(m.begin("Submit", "add"))
	watchers.Wait()
	if m.plan.views && m.plan.hardened && m.aligned.Load() == 0 {
		m.t.Error("no query was aligned")
	}
}

// watchInExcess has more watchers than the 2 MiB that a replica holds for a key. They must neither delay other queries,
// nor be repeated without a pause.
func (m *mix) watchInExcess() {
	size := 40<<10 + m.random.IntN(20<<10)
	payload := "get " + strings.Repeat(".", size)
	m.settle()
	ordinal := m.query("get").Ordinal
	var watchers sync.WaitGroup
	defer watchers.Wait()
	for range 2<<20/size + 4 + m.random.IntN(10) {
		watchers.Go(func() { m.queryAfter(ordinal, payload, time.Second) }) // a surplus one may be that late
		<-time.After(10 * time.Millisecond)
	}
	var mu sync.Mutex
	copies, began := map[uint64]int{}, time.Now() // by the query's number, at one correct replica
	m.observe(func(c *relayed, f frame) bool {
		if f.kind == clientwire.KindQuery && c.id == m.correctID() {
			q, _ := clientwire.ParseQuery(f.body())
			mu.Lock()
			defer mu.Unlock()
			copies[q.Number]++
			if copies[q.Number] == 6+int(time.Since(began)/time.Second) {
				m.t.Errorf("a waiting query was sent %d times in %v", copies[q.Number], time.Since(began))
			}
		}
		return true
	})
	for range 4 {
		<-time.After(300 * time.Millisecond)
		m.query("get")
	}
	m.observe(nil)
	m.callEveryKind(time.Second)
}

// streamInOrder keeps a batch of SubmitOrdered in flight at all times.
func (m *mix) streamInOrder() {
	var others sync.WaitGroup
	defer others.Wait()
	m.submitOrdered(20*64, func() {
		others.Go(func() {
			for _, call := range []func(){m.submitUrgent, m.reserveAndResume, m.submitUrgent} {
				<-time.After(2 * m.healthyLatency()) // until the batches are full again
				call()
			}
		})
	})
	others.Go(func() { m.callEveryKind(2 * m.roundTrip()) })
	m.submitOrdered(3*64, nil)
}

// fetchLargeResults lets the waits for the correct senders add up to several of the faulty one's.
func (m *mix) fetchLargeResults() {
	m.misbehave(lateLarge)
	var others sync.WaitGroup
	defer others.Wait()
	for i := range 64 {
		if i == 56 { // their early copies would bring results that no sender can delay
			others.Go(func() { m.callEveryKind(time.Second) })
		}
		c := m.begin("Via", "large")
		c.bypasses = true
		m.submit(c, client.Via(m.correctID()))
	}
}

// querySlowly blocks the applications for longer than Config.Retry, while other calls arrive. Each replica must execute
// the query once.
func (m *mix) querySlowly() {
	m.settle()
	if m.plan.views {
		m.querySlowlyOnViews()
		return
	}
	m.overloaded.Store(true)
	defer m.overloaded.Store(false)
	pause := period{time.Now(), time.Now().Add(m.roundTrip() + m.reportTime())}
	m.note(&m.events.pauses, pause)
	m.note(&m.events.backoff, period{pause.from, pause.to.Add(3 * m.retry())})
	var others sync.WaitGroup
	others.Go(func() {
		<-time.After(m.roundTrip())
		m.callEveryKind(m.reportTime())
	})
	m.query("report")
	others.Wait()
	<-time.After(max(m.reportTime(), 3*m.retry()))
	for _, a := range m.correctApps() {
		a.mu.Lock()
		if a.reports != 1 {
			m.t.Errorf("a replica executed one query %d times", a.reports)
		}
		a.mu.Unlock()
	}
}

// querySlowlyOnViews allows updates no additional time. The other queries of this key may wait for its worker.
func (m *mix) querySlowlyOnViews() {
	m.note(&m.events.reports, period{time.Now(), time.Now().Add(m.roundTrip() + m.reportTime())})
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() {
		<-time.After(m.roundTrip())
		m.callEveryKind(m.reportTime())
	})
	m.query("report")
}

// pauseBriefly makes updates late at all replicas, as a view change does, while the faulty one is silent. The client
// then leaves its replica. It must not move past a replica that is responding, to one that it has not even tried.
func (m *mix) pauseBriefly() {
	m.misbehave(silent)
	if m.roundTrip() >= 10*time.Millisecond { // between sites, a short pause moves no client
		m.callEveryKind(time.Second)
		return
	}
	for _, outage := range m.events.outages { // the frames that it has held would look like new updates
		<-time.After(time.Until(outage.to))
	}
	for range 3 {
		m.submitInTurn(24) // pays for the early copies of the previous pause
		m.pauseOnce()
	}
	m.callEveryKind(time.Second)
}

// pauseOnce ends the pause just as the replica with the early copies gets another Ping.
func (m *mix) pauseOnce() {
	var mu sync.Mutex
	first := map[string]int{} // by frame: the replica that got it first
	pings, tried, skipped := 0, false, false
	resume := make(chan struct{})
	end := sync.OnceFunc(func() { close(resume) })
	m.observe(func(c *relayed, f frame) bool {
		mu.Lock()
		defer mu.Unlock()
		if f.kind == clientwire.KindPing {
			pings++
			if pings >= 6 && c.id != m.plan.home {
				end()
			}
		} else if f.isUpdate() && first[string(f.bytes)] == 0 {
			first[string(f.bytes)] = c.id
			untried := c.id == m.plan.faulty && c.id != m.plan.home && !tried // home gets trials without a copy
			skipped = skipped || untried && pings > 0
		}
		tried = tried || f.isUpdate() && c.id == m.plan.faulty
		return true
	})
	defer m.observe(nil)
	m.paused.Store(&resume)
	began := time.Now()
	time.AfterFunc(time.Second/4, end)
	var writers sync.WaitGroup
	for range 20 {
		c := m.begin("Submit", "add")
		writers.Go(func() { m.submit(c) })
		<-time.After(10 * time.Millisecond)
	}
	<-resume
	m.note(&m.events.pauses, since(began))
	writers.Wait()
	mu.Lock()
	defer mu.Unlock()
	if skipped {
		m.t.Errorf("after a pause, the client moved to the silent r%d, which it had not tried", m.plan.faulty)
	}
}

// submitInTurn submits updates one after another, and returns the longest latency among the last eight.
func (m *mix) submitInTurn(count int) (usual time.Duration) {
	for i := range count {
		c := m.begin("Submit", "add")
		m.submit(c)
		if i >= count-8 {
			usual = max(usual, time.Since(c.from))
		}
	}
	return usual
}

// checkTimeouts requires that the client's timeouts and limits are those of a cluster without a past. The expected
// values are from "Choosing a replica" in docs/spec/client-protocol.md, and "Timers" in docs/spec/latency-bound.md.
func (m *mix) checkTimeouts() {
	m.misbehave(correct)
	<-time.After(5*time.Second + m.roundTrip()) // for Config.KeepAlive, and the longest pause before reconnecting
	usual, roundTrip := m.submitInTurn(32), m.roundTrip()
	atMost := func(what string, got, want time.Duration) {
		if got > want {
			m.t.Errorf("after the faults, %s is %v, want at most %v", what, got, want)
		}
	}
	for _, s := range m.client.Replicas() {
		if !s.Connected {
			m.t.Errorf("after the faults, r%d is not connected: %s", s.ID, s.Why)
		}
	}
	atMost("the round-trip time", m.client.RoundTrip(), roundTrip)
	atMost("the usual latency", usual, m.healthyLatency())
	atMost("the latency of a query", timed(func() { m.query("get") }), 2*roundTrip)
	atMost("the latency of a burst", timed(func() { m.submitAsync(32) }), 3*m.healthyLatency())
	late := max(4*m.healthyLatency(), 50*time.Millisecond)
	if roundTrip >= 10*time.Millisecond {
		late = max(late, min(max(12*roundTrip, 1200*time.Millisecond), 40*roundTrip))
	}
	atMost("the wait before an early copy", m.waitForSecondCopy(), late+roundTrip)
	retry := choice.Stretch(2*time.Second, roundTrip)
	atMost("the wait before a retry", m.waitForSecondCopy(client.Via(m.plan.home%len(m.apps)+1)), retry*11/10)
}

// callWhileDeferring begins each fault while replicas defer results, if the plan allows deferral.
func (m *mix) callWhileDeferring() {
	if m.plan.replies != plainReplies || m.roundTrip() >= 10*time.Millisecond {
		return
	}
	other := m.files.Dial(m.correctID())
	load := func() { // one large ordinal; the counter does not count queries
		if err := other.SubmitOrdered(m.ctx, slices.Repeat([][]byte{[]byte("get")}, 24), nil); err != nil {
			m.t.Error(err)
		}
	}
	defers := func() bool {
		load()
		before := m.results.Load()
		m.submit(m.begin("Submit", "add"))
		<-time.After(m.healthyLatency())
		return int(m.results.Load()-before) < len(m.apps)
	}
	for _, b := range []behaviour{noReplies, m.plan.behaviours[2]} {
		for tries := 0; !defers(); tries++ {
			if tries == 32 {
				m.t.Error("no replica defers results")
				return
			}
		}
		m.misbehave(b)
		m.submitInTurn(3)
		load()
		m.callEveryKind(time.Second / 4)
		m.misbehave(correct)
		<-time.After(5 * time.Second) // the longest pause before reconnecting
	}
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// waitForSecondCopy drops the first copy of an update, and returns the time until the client has sent another.
func (m *mix) waitForSecondCopy(options ...client.Option) time.Duration {
	copies := make(chan time.Time, 2)
	var seen atomic.Int32
	m.observe(func(_ *relayed, f frame) bool {
		if !f.isUpdate() {
			return true
		}
		count := seen.Add(1)
		if count <= 2 {
			copies <- time.Now()
		}
		return count > 1
	})
	defer m.observe(nil)
	c := m.begin("dropped Submit", "add")
	m.submit(c, options...)
	m.note(&m.events.holding, since(c.from))
	if len(copies) < 2 {
		return time.Since(c.from)
	}
	first := <-copies
	return (<-copies).Sub(first)
}
