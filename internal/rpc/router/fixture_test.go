package router

import (
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/outcome"
)

const ms, retry = time.Millisecond, 2 * time.Second

// fixture is a router with four replicas, of which r1 is home. It implements Pending and Load, and has its own clock.
type fixture struct {
	*Router
	t                     *testing.T
	now                   time.Time
	links                 []*fakeLink
	updates               []Update
	sent                  map[uint64][]group.ID // the recipients of each update, in order
	overloaded, throttled bool
}

type fakeLink struct {
	id           group.ID
	sent         map[uint64][]group.ID
	probe        Probe
	down, silent bool
}

func (l *fakeLink) ID() group.ID  { return l.id }
func (l *fakeLink) Ready() bool   { return !l.down }
func (l *fakeLink) Ping() bool    { return !l.down }
func (l *fakeLink) Probe() *Probe { return &l.probe }

func (l *fakeLink) Submit(seq uint64) bool {
	if !l.down {
		l.sent[seq] = append(l.sent[seq], l.id)
	}
	return !l.down
}

func fixedRetry(cfg *Config) { cfg.Adaptive = false }
func distant(cfg *Config)    { cfg.RoundTrip = 100 * ms }

func newFixture(t *testing.T, edits ...func(*Config)) *fixture {
	f := &fixture{t: t, now: time.Unix(1e9, 0), sent: map[uint64][]group.ID{}}
	cfg := Config{F: 1, Spare: 1, Adaptive: true, Retry: retry, MaxBackoff: retry}
	for i := range group.ID(4) {
		l := &fakeLink{id: i + 1, sent: f.sent}
		f.links, cfg.Links = append(f.links, l), append(cfg.Links, l)
	}
	for _, edit := range edits {
		edit(&cfg)
	}
	f.Router = New(f, f)
	f.Reset(cfg, f.now)
	return f
}

func (f *fixture) Overloaded(time.Time) bool { return f.overloaded }
func (f *fixture) Throttled(time.Time) bool  { return f.throttled }
func (f *fixture) Bytes() int                { return 0 }
func (f *fixture) ReviewBy(time.Time)        {} // elapse checks the timers every millisecond

func (f *fixture) Routes() iter.Seq[*Route] {
	var routes []*Route
	for _, u := range f.updates {
		routes = append(routes, u.Route)
	}
	return slices.Values(routes)
}

func (f *fixture) submit(route Route) Update { return f.start(Update{Route: &route}) }

// start completes the description of an update, and sends it.
func (f *fixture) start(u Update) Update {
	u.Outcome, u.Seq, u.Sendable = new(outcome.Update), uint64(len(f.sent)), true
	u.Began, u.LastTry = f.now, f.now.Add(time.Minute)
	f.updates, f.sent[u.Seq] = append(f.updates, u), nil
	f.Send(u, f.now)
	return u
}

// elapse runs the timers. Replicas that are not silent answer their Pings.
func (f *fixture) elapse(span time.Duration) {
	for range span / ms {
		f.now = f.now.Add(ms)
		for _, u := range f.updates {
			if u.Due(f.now) {
				f.Tick(u, f.now)
			}
		}
		for _, l := range f.links {
			if !l.silent {
				l.probe.Heard()
			}
		}
	}
}

func (f *fixture) finish(u Update, ending Ending) {
	f.Finish(u, ending, f.now)
	f.updates = slices.DeleteFunc(f.updates, func(other Update) bool { return other.Seq == u.Seq })
}

// call submits an update, and ends it after a latency.
func (f *fixture) call(latency time.Duration, ending Ending) Update {
	u := f.submit(Route{})
	f.elapse(latency)
	f.finish(u, ending)
	return u
}

func (f *fixture) refuse(u Update, replicas ...group.ID) {
	for _, id := range replicas {
		refusal := clientwire.Refused{Why: clientwire.Overloaded}
		u.Outcome.Refuse(outcome.Group{N: 4, F: 1}, outcome.Source{Replica: id}, refusal)
		f.Refused(u, id, f.now)
	}
}

// copied counts the updates that were sent more than once.
func (f *fixture) copied() (count int) {
	for _, to := range f.sent {
		if len(to) > 1 {
			count++
		}
	}
	return count
}

func (f *fixture) wantSent(u Update, want ...group.ID) {
	f.t.Helper()
	if !slices.Equal(f.sent[u.Seq], want) {
		f.t.Errorf("the update went to %v, want %v", f.sent[u.Seq], want)
	}
}

func (f *fixture) wantCurrent(when string, want group.ID) {
	f.t.Helper()
	if got := f.links[f.Current(f.now)].id; got != want {
		f.t.Errorf("%s: %v is current, want %v", when, got, want)
	}
}
