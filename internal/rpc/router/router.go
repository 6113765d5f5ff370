package router

import (
	"iter"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/choice"
)

// home is the index of the home replica, among the links and in the ranking.
const home = 0

// Link is the send queue of one replica. Its methods do not block, and do not call the router.
type Link interface {
	ID() group.ID
	// Ready reports whether the replica is connected and the queue is not full.
	Ready() bool
	// Submit queues the pending update with this number. It returns false if the link is not ready.
	Submit(seq uint64) bool
	// Ping queues a Ping. It returns false if the link is not ready.
	Ping() bool
	// Probe returns the replica's probe, which lives as long as the link.
	Probe() *Probe
}

// Pending is the set of updates that have a number and no outcome.
type Pending interface {
	Routes() iter.Seq[*Route]
	// Bytes returns the total size of the payloads.
	Bytes() int
	// ReviewBy asks the client to check the timers of all routes no later than t. The zero time means at once.
	ReviewBy(t time.Time)
}

// Load tells the router when copies would add to an overload. Package limiter implements it.
type Load interface {
	// Overloaded reports whether f+1 replicas have recently refused updates as overloaded.
	Overloaded(now time.Time) bool
	// Throttled reports whether the client is limiting its pending updates.
	Throttled(now time.Time) bool
}

// Config holds the parameters that follow from the client's configuration and its distance from the cluster.
type Config struct {
	Links  []Link // home first, then the others in the order in which they are tried
	F      int
	Spare  int // f+k, the number of replicas that may be faulty or unavailable
	Policy choice.Policy
	// Adaptive is false if the program has set its own retry interval. There are then no early copies, only home gets
	// trials, and home gets no extra time.
	Adaptive   bool
	RoundTrip  time.Duration
	Retry      time.Duration // the retry interval: how long one replica may hold an update
	MaxBackoff time.Duration // the longest pause after every replica has refused an update
	Rates      Rates
}

// Router routes the updates of one client.
type Router struct {
	cfg     Config
	pending Pending
	load    Load

	ranking  *choice.Ranking // its indexes are those of cfg.Links
	origin   time.Time       // the ranking's times are relative to this one
	expected time.Duration   // see Expect
	copyDebt int             // executed updates that are owed for early copies
	home     homeHistory
	spread   spreading

	refilledAt time.Time // up to when refillCopyBudget has paid
}

// New returns a router without links. Call Reset before any other method.
func New(pending Pending, load Load) *Router { return &Router{pending: pending, load: load} }

// Reset starts at home with a new list of replicas. The caller must call StopMeasuring on every route.
func (r *Router) Reset(cfg Config, now time.Time) {
	r.cfg, r.origin, r.copyDebt = cfg, now, 0
	r.home = homeHistory{refusedAt: r.home.refusedAt}
	r.resetRanking()
	r.resetSpreading()
}

// Configure changes the parameters and keeps the measurements. The policy, and the replica at each index, must be the
// same as before.
func (r *Router) Configure(cfg Config) {
	ratesChanged := cfg.Rates != r.cfg.Rates
	r.cfg = cfg
	r.ranking.SetRoundTrip(cfg.RoundTrip)
	if ratesChanged {
		r.resetSpreading()
	}
}

// Expect sets the latency to assume while none has been measured.
func (r *Router) Expect(latency time.Duration) {
	r.expected = latency
	r.ranking.Expect(latency)
}

// Usual returns the average latency, or 0 if it is unknown.
func (r *Router) Usual() time.Duration { return r.ranking.Usual() }

func (r *Router) resetRanking() {
	r.ranking = choice.NewRanking(len(r.cfg.Links), r.cfg.Policy)
	r.ranking.Expect(r.expected)
	r.ranking.SetRoundTrip(r.cfg.RoundTrip)
}

// Reachable returns the replicas whose links are ready.
func (r *Router) Reachable() (all group.Set) {
	for _, l := range r.cfg.Links {
		if l.Ready() {
			all = all.With(l.ID())
		}
	}
	return all
}

func (r *Router) ready(i int) bool { return r.cfg.Links[i].Ready() }

func (r *Router) homeID() group.ID { return r.cfg.Links[home].ID() }

// lastAsked returns the index of the replica that got an update last, or -1.
func (r *Router) lastAsked(route *Route) int {
	return slices.IndexFunc(r.cfg.Links, func(l Link) bool { return l.ID() == route.last })
}

// elapsed converts a time for the ranking.
func (r *Router) elapsed(now time.Time) time.Duration { return now.Sub(r.origin) }
