package clients

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/vfs"
)

var (
	// The planted bugs in internal/sim/testdata/rules name the default seeds.
	seeds     = flag.String("seeds", "1-6,8,11,19", "the seeds of TestMixedCalls, such as 1-500 or 3,15")
	logFrames = flag.Bool("frames", false, "log each frame of the client in TestMixedCalls")
)

const (
	largeTransfer = 120 * time.Millisecond // of a large result, from a correct replica to the client
	maxCommit     = 40 * time.Millisecond  // the application's time for a batch, under constant writes
)

// TestMixedCalls makes every kind of call on one client, while one of four replicas is faulty. A run has four parts:
//
//  1. All kinds of calls run at once, under two behaviours of the faulty replica.
//  2. One kind is used to excess, beside all others.
//  3. The faults end, and the client's timeouts must shrink to their usual values.
//  4. Within one site, another client adds load, so that replicas defer results. The faults then return.
//
// Each result, answer and error is compared with the history of a correct replica, and each delay with the caller's
// bound. A seed fixes the plan, but not the scheduling of goroutines, so repeat a failure with -count:
//
//	go test ./test/clients -v -run TestMixedCalls -seeds 17 -count 20 # -frames logs the client's traffic
func TestMixedCalls(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for part := range strings.SplitSeq(*seeds, ",") {
		ends := strings.SplitN(part, "-", 2)
		first, _ := strconv.ParseUint(ends[0], 10, 32)
		last, _ := strconv.ParseUint(ends[len(ends)-1], 10, 32)
		if first == 0 || last < first {
			t.Fatalf("-seeds: %q is invalid; use positive numbers or ranges, such as 1-500 or 3,15", part)
		}
		for seed := first; seed <= last; seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { runMix(t, seed) })
		}
	}
}

type replyMode string

const (
	plainReplies  replyMode = "plain replies"
	signedReplies replyMode = "signed replies"
	receipts      replyMode = "receipts"
)

// plan is the scenario of a seed.
type plan struct {
	preset       config.Preset
	linkDelay    time.Duration    // one way, between replicas
	distances    [4]time.Duration // one way, from the client to each replica
	home, faulty int
	replies      replyMode
	slowDial     bool // the client connects while its network is congested
	behaviours   [3]behaviour
	stress       stress
	views        bool // the applications have views; in every other group of seeds, beginning with the second
	hardened     bool // see stress.harden; a third of the seeds, including the first for each stress
}

func planOf(seed uint64, random *rand.Rand) plan {
	p := plan{preset: config.PresetLAN, linkDelay: linkDelay, home: 1 + random.IntN(4), faulty: 1 + random.IntN(4),
		replies:  []replyMode{plainReplies, plainReplies, plainReplies, signedReplies, receipts}[random.IntN(5)],
		slowDial: random.IntN(4) == 0, stress: stresses[(seed-1)%uint64(len(stresses))]}
	distance := []time.Duration{1, 1, 10, 50}[random.IntN(4)] * time.Millisecond
	if distance > linkDelay && random.IntN(3) == 0 {
		p.preset, p.linkDelay = config.PresetWAN, min(distance, 25*time.Millisecond)
	}
	for i := range p.distances {
		p.distances[i] = distance + time.Duration(random.Int64N(int64(distance)))
	}
	for i := range p.behaviours {
		p.behaviours[i] = behaviours[random.IntN(len(behaviours))]
	}
	p.hardened = (seed-1)/uint64(len(stresses))%3 == 0 && p.stress.harden != nil
	p.views = (seed-1)/uint64(len(stresses))%2 == 1
	if p.hardened {
		p.stress.harden(&p)
	}
	return p
}

// place puts the replicas in one site, and the client at a distance from one of them. The others are farther away.
func (p *plan) place(distance time.Duration, nearest int) {
	p.preset, p.linkDelay = config.PresetLAN, linkDelay
	for i := range p.distances {
		p.distances[i] = distance * 3 / 2
	}
	p.distances[nearest-1] = distance
}

func (p plan) String() string {
	return fmt.Sprintf("%s; views %v, %s, distances %v, home r%d, %s, slow dial %v; r%d is faulty: %s, %s, %s",
		p.stress.name, p.views, p.preset, p.distances, p.home, p.replies, p.slowDial, p.faulty, p.behaviours[0].name,
		p.behaviours[1].name, p.behaviours[2].name)
}

// lockedSource lets goroutines share a generator.
type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

// mix is one run.
type mix struct {
	t        *testing.T
	ctx      context.Context
	plan     plan
	random   *rand.Rand
	network  *memnet.Network
	files    *testcluster.Cluster
	replicas []*prime.Replica
	apps     []*counter
	client   *client.Client

	behaviour   atomic.Pointer[behaviour]
	observer    atomic.Pointer[func(*relayed, frame) bool]
	paused      atomic.Pointer[chan struct{}] // the applications wait until it is closed
	slowCommits atomic.Bool
	aligned     atomic.Int32 // aligned queries that the client has sent to correct replicas
	results     atomic.Int32 // Result frames that replicas have sent to the client
	overloaded  atomic.Bool  // the replicas may refuse updates
	faultySince time.Time    // when the behaviour began

	mu                       sync.Mutex
	payloads                 int
	known                    int // the highest count that a call has returned
	updates, queries, others []call
	events                   events
}

func runMix(t *testing.T, seed uint64) {
	m := &mix{random: rand.New(&lockedSource{source: rand.NewPCG(seed, 0)}), network: vtime.NewNetwork()}
	m.plan = planOf(seed, m.random)
	m.network.Latency = m.plan.linkDelay
	m.behaviour.Store(&correct)
	t.Log(m.plan)
	if m.plan.hardened { // on one thread, a goroutine that has to be woken loses every race
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	defer vfs.Mount("/m", memfs.New("/m"))()
	vtime.TestOn(t, m.network, func(t *testing.T) {
		m.t, m.ctx = t, t.Context()
		m.startReplicas()
		m.dial()
		before := m.status()
		m.submitFirst()
		for _, b := range m.plan.behaviours[:2] {
			m.misbehave(b)
			m.callEveryKind(time.Second / 2)
		}
		m.misbehave(m.plan.behaviours[2])
		m.plan.stress.run(m)
		m.checkTimeouts()
		m.callWhileDeferring()
		m.settle()
		m.judge(before)
	})
}

func (m *mix) startReplicas() {
	m.files = testcluster.New(m.t, testcluster.Options{F: 1, Dir: "/m/c",
		Configure: func(shared *config.Cluster, local *config.Node) {
			shared.Limits, shared.AnyReader = m.plan.preset.Limits(4), true
			*local, _ = m.plan.preset.NodeFor(4)
			machine.Configure(shared, local)
		}})
	m.replicas = testcluster.Start(m.files, func(cfg config.Config) (*prime.Replica, error) {
		a := &counter{mix: m, executed: map[string]execution{}}
		m.apps = append(m.apps, a)
		return prime.Open(cfg, a, prime.WithLogger(slog.New(slog.DiscardHandler)), prime.WithoutControlSocket(),
			prime.WithListeners(m.files.Listeners(cfg.Node.ID)),
			machine.New(machine.Speed{}, new(machine.Counts)).Scheme(m.files))
	})
	wait.Until(m.t, "the bound", func() bool { return m.status().Updates.BoundMS != nil })
}

// dial connects the client through a relay at each replica.
func (m *mix) dial() {
	key := m.files.ClientKey()
	cfg := client.FromCluster(m.files.Config, key)
	cfg.Home, cfg.Log = m.plan.home, slog.New(slog.DiscardHandler)
	cfg.SignedReplies, cfg.Receipts = m.plan.replies == signedReplies, m.plan.replies == receipts
	for i := range cfg.Replicas {
		host, r := m.network.Host(machine.Host(i+1)), &relay{id: i + 1, handle: m.handle}
		host.ChangePath(host, func(p *memnet.Path) { p.Delay = 0 })
		host.ChangePath(m.network.Host("127.0.0.1"), func(p *memnet.Path) { p.Delay = m.plan.distances[i] })
		r.start(m.t, cfg.Replicas[i].Address, m.files.Load(r.id).Key, key)
		cfg.Replicas[i].Address = r.address()
		if m.plan.slowDial {
			r.lag.Store(int64(300 * time.Millisecond))
			defer r.lag.Store(0)
		}
	}
	conn, err := client.Dial(m.ctx, cfg)
	if err != nil {
		m.t.Fatal(err)
	}
	m.client = conn
	m.t.Cleanup(func() { _ = m.client.Close() })
	if m.plan.slowDial { // its timeouts grow with that round trip, until the next Ping
		m.note(&m.events.backoff, period{time.Now(), time.Now().Add(5 * time.Second)})
	}
}

// handle is given each frame of each relay.
func (m *mix) handle(c *relayed, f frame) {
	if *logFrames {
		m.t.Logf("%s r%d, incoming %v: kind %d, %d bytes, %x", time.Now().Format("04:05.000"), c.id, f.toReplica,
			f.kind, len(f.bytes), f.body()[:min(len(f.body()), 16)])
	}
	if f.kind == clientwire.KindAlignedQuery && c.id != m.plan.faulty {
		m.aligned.Add(1)
	}
	if f.kind == clientwire.KindResult {
		m.results.Add(1)
	}
	observer := m.observer.Load()
	switch {
	case observer != nil && f.toReplica && !(*observer)(c, f):
	case c.id == m.plan.faulty:
		m.behaviour.Load().handle(m, c, f)
	case f.isLargeResult():
		c.passAfter(largeTransfer, f)
	default:
		c.pass(f)
	}
}

// observe shows the client's frames to a function, which returns false to drop one. nil ends that.
func (m *mix) observe(f func(*relayed, frame) bool) {
	if f == nil {
		m.observer.Store(nil)
	} else {
		m.observer.Store(&f)
	}
}

// misbehave replaces the behaviour of the faulty replica.
func (m *mix) misbehave(b behaviour) {
	previous := m.behaviour.Swap(&b)
	if previous.holds {
		m.note(&m.events.holding, since(m.faultySince))
	}
	m.faultySince = time.Now()
	if b.name != cutOff.name {
		return
	}
	outage := period{m.faultySince, m.faultySince.Add(time.Second/2 + m.upTo(2*time.Second))}
	m.note(&m.events.outages, outage)
	m.note(&m.events.holding, outage)
	hosts := []string{"127.0.0.1"}
	for id := 1; id <= len(m.apps); id++ {
		if id != m.plan.faulty {
			hosts = append(hosts, machine.Host(id))
		}
	}
	for _, other := range hosts {
		m.network.Host(machine.Host(m.plan.faulty)).ChangePath(m.network.Host(other),
			func(p *memnet.Path) { p.DownUntil = outage.to })
	}
}

func (m *mix) note(list *[]period, p period) {
	m.mu.Lock()
	defer m.mu.Unlock()
	*list = append(*list, p)
}

// commit is the applications' time for a batch.
func (m *mix) commit() {
	if paused := m.paused.Load(); paused != nil {
		<-*paused
	}
	if m.slowCommits.Load() {
		<-time.After(maxCommit/2 + m.upTo(maxCommit/2))
	}
}

// settle waits until the correct replicas have executed the updates in flight.
func (m *mix) settle() { <-time.After(time.Second/2 + 2*m.healthyLatency()) }

func (m *mix) upTo(limit time.Duration) time.Duration {
	return time.Duration(m.random.Int64N(int64(limit)))
}

// roundTrip is ρ, the client's longest round trip.
func (m *mix) roundTrip() time.Duration {
	d := m.plan.distances
	return 2 * max(d[0], d[1], d[2], d[3])
}

// retry is T_retry: the default of Config.Retry at the second longest round trip.
func (m *mix) retry() time.Duration {
	sorted := m.plan.distances
	slices.Sort(sorted[:])
	return choice.Stretch(2*time.Second, 2*sorted[2])
}

func (m *mix) reportTime() time.Duration { return m.retry() * 5 / 4 }

// healthyLatency limits the latency of an update without faults: six message delays, and the replicas' timers.
func (m *mix) healthyLatency() time.Duration {
	return m.roundTrip() + 8*m.plan.linkDelay + 10*time.Millisecond
}

func (m *mix) correctID() int { return m.plan.faulty%len(m.apps) + 1 }

func (m *mix) correctApps() []*counter {
	return slices.Delete(slices.Clone(m.apps), m.plan.faulty-1, m.plan.faulty)
}

func (m *mix) status() prime.Status { return m.replicas[m.correctID()-1].Status() }

// judge checks all calls, and reports the first few that are wrong or late.
func (m *mix) judge(before prime.Status) {
	views := float64(m.status().View - before.View)
	for _, r := range m.replicas {
		_ = r.CloseNow() // so that the histories stop growing
	}
	v := verdict{mix: m, history: m.apps[m.correctID()-1], withinView: time.Duration(*before.Updates.BoundMS * 1e6),
		leaderGap: time.Duration(views * before.Updates.ViewChangeMS * 1e6)}
	failures, ordered := 0, 0
	check := func(calls []call, checkValue func(call) error) {
		for _, c := range calls {
			if c.answer.Ordered {
				ordered++
			}
			if err := errors.Join(checkValue(c), v.checkDelay(c)); err != nil {
				failures++
				if failures <= 5 {
					m.t.Errorf("%s %.12q at %s: %v", c.kind, c.payload, c.from.Format("04:05.000"), err)
				}
			}
		}
	}
	check(m.updates, v.checkUpdate)
	check(m.queries, v.checkAnswer)
	check(m.others, func(c call) error { return c.err })
	if !m.plan.views && m.aligned.Load() > 0 {
		m.t.Error("the client aligned queries for replicas without views")
	}
	m.t.Logf("%d updates, %d queries (%d ordered, %d aligned frames), %d failures; the longest took %.0f%% of its bound",
		len(m.updates), len(m.queries), ordered, m.aligned.Load(), failures, 100*v.worst)
}
