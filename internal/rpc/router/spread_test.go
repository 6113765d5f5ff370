package router

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/choice"
)

// Each replica introduces 100 updates per second, so a run has four. A window of 128 takes 1.28 s at one replica.
const (
	updateWork, idleLatency = 10 * ms, 400 * ms
	window, runUpdates      = 128, 4
	step                    = 20 * ms // of the model
	longestRest             = restRetries * retry << maxStrikes
)

func withRates(cfg *Config) { cfg.Rates = Rates{Bytes: 100 * 1064, Updates: 100} }

// origin models a replica as a queue in front of its rate.
type origin struct {
	freeAt      time.Time
	delay       time.Duration // beyond idleLatency
	drops       bool
	refuseAfter time.Duration // of an update that it drops; 0: never
}

// model is a distant client of four origins.
type model struct {
	*fixture
	origins     [4]origin
	template    Update        // of each new update
	timeout     time.Duration // of each call; 0: none
	pausedUntil time.Time     // no update is executed before
	flights     map[uint64]*flight
}

type flight struct {
	recipients int // that the model has seen
	doneAt     time.Time
}

func newModel(t *testing.T, edits ...func(*Config)) *model {
	f := newFixture(t, slices.Concat([]func(*Config){distant, withRates}, edits)...)
	f.Expect(idleLatency)
	return &model{fixture: f, template: Update{Route: new(Route)}, flights: map[uint64]*flight{}}
}

// usage counts the updates that began in a period.
type usage struct {
	first         [4]int // by the replica that got them first
	total, copied int
}

// drive runs the model, and begins an update whenever wants allows it.
func (m *model) drive(span time.Duration, wants func() bool) (use usage) {
	from := uint64(len(m.sent))
	for range span / step {
		for wants() {
			u, route := m.template, *m.template.Route
			u.Route = &route
			m.flights[m.start(u).Seq] = new(flight)
		}
		m.now = m.now.Add(step - ms)
		m.elapse(ms)
		for _, u := range slices.Clone(m.updates) {
			m.advance(u)
		}
	}
	for seq := from; seq < uint64(len(m.sent)); seq++ {
		use.first[m.sent[seq][0]-1]++
		use.total++
		use.copied += min(1, len(m.sent[seq])-1)
	}
	return use
}

func (m *model) advance(u Update) {
	f := m.flights[u.Seq]
	for _, id := range m.sent[u.Seq][f.recipients:] {
		f.recipients++
		o := &m.origins[id-1]
		if o.drops {
			continue
		}
		o.freeAt = m.now.Add(max(o.freeAt.Sub(m.now), m.pausedUntil.Sub(m.now), 0) + updateWork)
		if at := o.freeAt.Add(idleLatency + o.delay); f.doneAt.IsZero() || at.Before(f.doneAt) {
			f.doneAt = at
		}
	}
	holder, waited := m.sent[u.Seq][0], m.now.Sub(u.Began)
	switch after := m.origins[holder-1].refuseAfter; {
	case reached(f.doneAt, m.now) && !m.now.Before(m.pausedUntil):
		m.finish(u, Executed)
	case m.timeout > 0 && waited >= m.timeout:
		m.finish(u, TimedOut)
	case after > 0 && waited == after:
		m.refuse(u, holder)
	}
}

func (m *model) closedLoop(span time.Duration) usage {
	return m.drive(span, func() bool { return len(m.updates) < window })
}

func (m *model) openLoop(span time.Duration, perSecond int) usage {
	next := m.now
	return m.drive(span, func() bool {
		due := !m.now.Before(next)
		if due {
			next = next.Add(time.Second / time.Duration(perSecond))
		}
		return due
	})
}

// idle lets the pending updates end, and then skips some time.
func (m *model) idle(span time.Duration) {
	for len(m.updates) > 0 {
		m.drive(step, func() bool { return false })
	}
	m.now = m.now.Add(span)
}

// spreadingModel returns a client that uses all replicas.
func spreadingModel(t *testing.T) *model {
	m := newModel(t)
	m.closedLoop(5 * time.Second)
	if use := m.closedLoop(time.Second); slices.Min(use.first[:]) < use.total/8 {
		t.Fatalf("the client does not spread: %+v", use)
	}
	return m
}

func TestHeavyClientSpreads(t *testing.T) {
	m := spreadingModel(t)
	from := uint64(len(m.sent))
	use := m.closedLoop(10 * time.Second)
	if use.total < 2400 || use.copied > use.total/100 {
		t.Errorf("%+v; want 2.4 times the rate of one replica, and copies only for trials", use)
	}
	if most := 10*50 + (growthRuns+1)*runUpdates; slices.Max(use.first[1:]) > most {
		t.Errorf("%+v; want at most half of the rate at each replica other than home", use)
	}
	runs := 0
	for seq := from; seq < uint64(len(m.sent)); seq++ {
		if m.sent[seq][0] != m.sent[seq-1][0] {
			runs++
		}
	}
	if runs > use.total/runUpdates+1 {
		t.Errorf("%d updates went in %d runs, want %d in each", use.total, runs, runUpdates)
	}
	m.idle(0)
	if use := m.openLoop(5*time.Second, 50); use.first[home] != use.total {
		t.Errorf("after the load has fallen: %+v", use)
	}
	for i, s := range m.spread.shares {
		if s.pending != 0 {
			t.Errorf("r%d has no update, but %v of pending work", i+1, s.pending)
		}
	}
}

func TestBytesMakeAClientHeavy(t *testing.T) {
	for size, want := range map[int]bool{1000: false, 2064: true} {
		m := newModel(t)
		m.template.Size = size
		if use := m.openLoop(5*time.Second, 60); (use.first[home] < use.total) != want {
			t.Errorf("60 updates of %d bytes per second: %+v", size, use)
		}
	}
}

func TestWhichUpdatesAreNeverSpread(t *testing.T) {
	for name, prepare := range map[string]func(*model){
		"via":         func(m *model) { m.template.Via = 1 },
		"urgent":      func(m *model) { m.template.Urgent = true },
		"repeat":      func(m *model) { m.template.Repeat = true },
		"ordered":     func(m *model) { m.template.Ordered = true },
		"throttled":   func(m *model) { m.throttled = true },
		"fixed retry": func(m *model) { m.cfg.Adaptive = false },
		"no home":     func(m *model) { m.cfg.Policy = choice.Fastest },
		"one site":    func(m *model) { m.ranking.SetRoundTrip(ms) },
		"no rates":    func(m *model) { m.Configure(Config{Links: m.cfg.Links, Adaptive: true, Retry: retry}) },
	} {
		m := newModel(t)
		prepare(m)
		if use := m.closedLoop(500 * ms); use.first[home] != use.total {
			t.Errorf("%s: %+v", name, use)
		}
	}
	if use := newModel(t).closedLoop(500 * ms); use.first[home] == use.total {
		t.Errorf("ordinary updates: %+v", use)
	}
}

// The highest published load is 72 % of the rate.
func TestHomeCannotCauseSpreading(t *testing.T) {
	for name, faulty := range map[string]origin{
		"correct":  {},
		"slow":     {delay: time.Second},
		"refusing": {drops: true, refuseAfter: 600 * ms},
	} {
		with, without := newModel(t), newModel(t, func(cfg *Config) { cfg.Rates = Rates{} })
		with.origins[home], without.origins[home] = faulty, faulty
		if got, want := with.openLoop(20*time.Second, 72), without.openLoop(20*time.Second, 72); got != want {
			t.Errorf("%s home: %+v, but %+v without spreading", name, got, want)
		}
	}
}

// No other replica can be used, so each would win its trial against the queue at home.
func TestSaturatedHomeIsNotLeft(t *testing.T) {
	m := newModel(t)
	var use usage
	for range 2 {
		for i := range m.spread.shares {
			m.spread.shares[i].restUntil = m.now.Add(2 * restRetries * retry)
		}
		use = m.closedLoop(10 * time.Second)
	}
	if use.first[home] != use.total || use.copied > use.total/100 {
		t.Errorf("%+v; want all updates at home, and at most 1%% of copies", use)
	}
}

// Spreading begins as soon as such a client is heavy, so it is never heavy at home alone for a second.
func TestGradualLoadSaturatesHome(t *testing.T) {
	m := newModel(t)
	m.openLoop(time.Second, 125)
	if m.saturatesHome(m.now) {
		t.Fatal("trials are suspended before the client is heavy")
	}
	use := m.openLoop(time.Second, 125)
	if use.first[home] == use.total || !m.saturatesHome(m.now) {
		t.Errorf("%+v; want spreading, and no trials against the queue at home", use)
	}
}

func TestHeavyClientLeavesASlowHome(t *testing.T) {
	m := newModel(t)
	m.origins[home].delay = time.Second
	m.openLoop(30*time.Second, 90)
	if m.Current(m.now) == home {
		t.Error("the client stays at a home that is slow without a queue")
	}
	m = newModel(t)
	m.origins[home].delay = time.Second
	for bursts := 0; m.Current(m.now) == home; bursts++ {
		if bursts == 20 {
			t.Fatal("the client's bursts keep it at a slow home")
		}
		m.closedLoop(step)
		m.idle(0)
	}
}

func TestReplicaWithAQueueGetsLittle(t *testing.T) {
	for name, x := range map[string]struct {
		delay time.Duration
		most  int // percent of the updates
	}{
		"slower than the others": {idleLatency / 2, 6},
		"congested":              {retry / 2, 1},
	} {
		m := spreadingModel(t)
		m.origins[1].delay, m.origins[2].delay = x.delay, x.delay
		m.closedLoop(5 * time.Second)
		if use := m.closedLoop(5 * time.Second); 100*max(use.first[1], use.first[2]) > x.most*use.total {
			t.Errorf("%s: %+v; want at most %d%% at r2 and r3", name, use, x.most)
		}
		m.origins[1].delay, m.origins[2].delay = 0, 0
		m.closedLoop(20 * time.Second)
		if use := m.closedLoop(2 * time.Second); use.total < 2*230 {
			t.Errorf("%s, once the queues are gone: %+v", name, use)
		}
	}
}

// A slow leader delays the updates of all replicas, whose own clients then need their rates.
func TestSpreadingStopsInASlowCluster(t *testing.T) {
	m := spreadingModel(t)
	for i := range m.origins {
		m.origins[i].delay = retry / 2
	}
	m.closedLoop(4 * time.Second)
	if use := m.closedLoop(20 * time.Second); use.first[home] < use.total*95/100 {
		t.Errorf("%+v; want 95%% at home", use)
	}
}

// A burst has made the client spread, but home alone could serve the load that follows.
func TestReplicaThatIsSlowerThanHomeLosesItsShare(t *testing.T) {
	m := spreadingModel(t)
	m.origins[2].delay = idleLatency / 8
	m.openLoop(60*time.Second, 80)
	if use := m.openLoop(20*time.Second, 80); use.first[2] > use.total/10 {
		t.Errorf("%+v; want at most a tenth at r3", use)
	}
}

func TestFaultyReplicaDelaysSpreadUpdatesOnce(t *testing.T) {
	for name, faulty := range map[string]origin{
		"drops":                         {drops: true},
		"refuses late":                  {drops: true, refuseAfter: retry - 100*ms},
		"is very slow":                  {delay: retry},
		"answers just before the retry": {delay: retry - idleLatency - 100*ms},
	} {
		m := spreadingModel(t)
		m.origins[2] = faulty
		from, recalled := uint64(len(m.sent)), faulty.drops || faulty.delay >= retry
		m.closedLoop(2 * retry)
		for seq := from; seq < uint64(len(m.sent)); seq++ {
			if to := m.sent[seq]; to[0] == 3 && recalled && !slices.Equal(to, []group.ID{3, 1}) {
				t.Fatalf("r3 %s: an update went to %v, want r3 and then home", name, to)
			}
		}
		m.ReturnHome()
		m.idle(longestRest - time.Minute)
		if use := m.closedLoop(8 * time.Second); use.first[2] > 0 || use.first[1] == 0 || use.first[3] == 0 {
			t.Errorf("r3 %s, half an hour later: %+v; want all others in use", name, use)
		}
		m.idle(time.Minute)
		m.origins[2] = origin{}
		if use := m.closedLoop(5 * time.Second); use.first[2] < use.total/10 {
			t.Errorf("r3 %s, after its rest: %+v", name, use)
		}
	}
}

// Home has completed its part of the burst, and gets no later update that could overtake those of r3.
func TestDroppingInABurstCounts(t *testing.T) {
	m := newModel(t)
	m.origins[2].drops = true
	for burst := range 3 {
		use := m.closedLoop(step)
		if (use.first[2] > 0) != (burst == 0) || use.first[2] > runUpdates {
			t.Errorf("burst %d: %+v; want one run at r3, in the first burst", burst+1, use)
		}
		m.idle(time.Minute)
	}
}

func TestRestsDoubleForSmallerDelays(t *testing.T) {
	for name, x := range map[string]struct {
		faulty  origin
		timeout time.Duration
	}{
		"refuses":                         {faulty: origin{drops: true, refuseAfter: 600 * ms}},
		"answers late":                    {faulty: origin{delay: retry*3/4 - idleLatency - 100*ms}},
		"drops calls with short timeouts": {faulty: origin{drops: true}, timeout: 1400 * ms},
	} {
		m := newModel(t)
		m.origins[2], m.timeout = x.faulty, x.timeout
		var tries []int // the minutes in which r3 gets updates
		for minute := range 14 {
			began := m.now
			if m.openLoop(3*time.Second, 130).first[2] > 0 {
				tries = append(tries, minute)
			}
			m.idle(0)
			m.now = began.Add(time.Minute)
		}
		if want := []int{0, 1, 2, 4, 7, 12}; !slices.Equal(tries, want) {
			t.Errorf("r3 %s: it gets updates in the minutes %v, want %v", name, tries, want)
		}
	}
}

func TestSpreadUpdateReturnsHome(t *testing.T) {
	for name, event := range map[string]func(*model, Update){
		"refusal":       func(m *model, u Update) { m.refuse(u, 2) },
		"disconnection": func(m *model, u Update) { m.LinkDown(u, 2, m.now) },
	} {
		m := spreadingModel(t)
		u := m.updates[slices.IndexFunc(m.updates, func(u Update) bool { return u.spreadTo == 1 })]
		event(m, u)
		m.wantSent(u, 2, 1)
		if use := m.closedLoop(time.Second); use.first[1] > 0 {
			t.Errorf("after a %s by r2: %+v", name, use)
		}
	}
}

// An overload, which a pause can cause, discards the measurements of the updates at home.
func TestPauseCausesNoLongRest(t *testing.T) {
	for _, overload := range []bool{false, true} {
		m := spreadingModel(t)
		m.pausedUntil = m.now.Add(3 * time.Second)
		m.closedLoop(time.Second)
		if overload {
			m.ReturnHome()
		}
		m.closedLoop(25 * time.Second)
		if use := m.closedLoop(2 * time.Second); use.total < 2*230 {
			t.Errorf("overload %v, 23 s after the pause: %+v", overload, use)
		}
	}
}

func TestReconfigurationResetsTheShares(t *testing.T) {
	for name, change := range map[string]func(*model, Config){
		"fewer replicas": func(m *model, cfg Config) { cfg.Links = cfg.Links[:2]; m.Reset(cfg, m.now) },
		"other rates":    func(m *model, cfg Config) { cfg.Rates.Updates /= 2; m.Configure(cfg) },
		"no rates":       func(m *model, cfg Config) { cfg.Rates = Rates{}; m.Configure(cfg) },
	} {
		m := spreadingModel(t)
		change(m, m.cfg)
		for _, u := range m.updates {
			u.StopMeasuring()
		}
		m.idle(0)
		if slices.ContainsFunc(m.spread.shares, func(s share) bool { return s != share{} }) {
			t.Errorf("%s: the shares are %+v", name, m.spread.shares)
		}
	}
}
