package monitor

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Updates is how many updates the cluster executes, and how long those of this replica's own clients take, its program
// among them: from when the replica accepts one until it has executed it.
type Updates struct {
	Executed uint64   `json:"executed"`           // since the replica's start, of all replicas' clients
	PerS     float64  `json:"per_s"`              // the same, a second, in the last ten seconds
	MeanMS   *float64 `json:"mean_ms,omitempty"`  // what own clients' updates took in that time; nil: there were none
	MostMS   *float64 `json:"most_ms,omitempty"`  // all but one in a hundred of them took less
	BoundMS  *float64 `json:"bound_ms,omitempty"` // latency bound within one view; nil: not known yet
	Times    []Bucket `json:"times"`              // since the replica's start; never nil
	Nanos    int64    `json:"total_ns"`           // all of them together

	// Calls includes the wait for admission: it counts from an update's first arrival at this replica, even if the
	// update was refused then. Its Times is nil before version 1.7.0.
	Calls Latency `json:"calls"`
	// Application has the durations of the application's finished calls: deliver, query, snapshot and restore.
	Application map[string]Latency `json:"application_calls,omitempty"`

	// The terms that events add to BoundMS; 0 while that is not known.
	ViewChangeMS  float64 `json:"bound_view_change_ms,omitempty"`  // each leader that is replaced
	RestartMS     float64 `json:"bound_restart_ms,omitempty"`      // a replica that abstains after a crash
	EpochChangeMS float64 `json:"bound_epoch_change_ms,omitempty"` // each epoch change, without writing its files
}

const (
	// recently is over how many seconds Updates looks back.
	recently = 10
	// mostTimed is how many updates are timed at once. Those beyond are executed like any other.
	mostTimed = 1 << 16
	// neverExecuted is after how long an update is taken for one that has found another way, or none.
	neverExecuted = 10 * time.Minute
)

// UpdateStats notes what Updates says. It goes on from epoch to epoch, because updates do.
type UpdateStats struct {
	began     time.Time
	times     histogram
	calls     histogram
	methods   map[string]*histogram // of the application; the keys never change
	roundTrip atomic.Int64          // see Monitor.RoundTrip

	mu       sync.Mutex
	accepted map[reply.Key]time.Duration // since began
	arrivals arrivals
	executed uint64
	seconds  [recently + 1]second // the last ones, a ring
	next     int                  // in it
}

// second is what was counted when a second began.
type second struct {
	at           time.Duration // since UpdateStats.began
	executed     uint64
	times, calls reading
}

// NewUpdates returns the statistics of a replica that starts now.
func NewUpdates() *UpdateStats {
	return &UpdateStats{began: time.Now(), accepted: map[reply.Key]time.Duration{},
		methods: map[string]*histogram{"Deliver": {}, "Query": {}, "Snapshot": {}, "Restore": {}}}
}

// TimeApplication records the duration of a call of one of the application's methods.
func (u *UpdateStats) TimeApplication(method string, took time.Duration) { u.methods[method].add(took) }

// Accept notes that an update of an own client is about to be taken. One that is handed in again, in the next epoch
// for example, began when it was handed in first.
func (u *UpdateStats) Accept(client wire.ClientID, seq uint64) {
	key, now := reply.Key{Client: client, Seq: seq}, time.Since(u.began)
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, again := u.accepted[key]; !again && len(u.accepted) < mostTimed {
		u.accepted[key] = now
	}
}

// InFlight reports whether an update has been accepted before, and has not been seen executed.
func (u *UpdateStats) InFlight(client wire.ClientID, seq uint64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	_, known := u.accepted[reply.Key{Client: client, Seq: seq}]
	return known
}

// Drop forgets updates that will not be executed, or have been by way of another replica.
func (u *UpdateStats) Drop(all ...effect.Refusal) {
	if len(all) == 0 {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range all {
		delete(u.accepted, reply.Key{Client: all[i].Client, Seq: all[i].Seq})
	}
}

// execute notes what has been executed.
func (u *UpdateStats) execute(self group.ID, all []effect.Delivery) {
	now := time.Since(u.began)
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range all {
		d := &all[i]
		u.executed += uint64(len(d.Updates))
		for _, dropped := range d.Dropped {
			delete(u.accepted, reply.Key{Client: dropped.Client, Seq: dropped.Seq})
		}
		for _, claim := range d.Claims {
			delete(u.accepted, reply.Key{Client: claim.Client, Seq: claim.Seq})
		}
		for j, origin := range d.Origins {
			if origin == self || !u.arrivals.empty() {
				u.timeExecuted(reply.Key{Client: d.Updates[j].Client, Seq: d.Updates[j].Seq}, origin == self, now)
			}
		}
	}
}

// tick is called once a second.
func (u *UpdateStats) tick() {
	now := time.Since(u.began)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.seconds[u.next%len(u.seconds)] = second{now, u.executed, u.times.read(), u.calls.read()}
	u.next++
	u.arrivals.expire(now)
	if len(u.accepted) < mostTimed {
		return
	}
	maps.DeleteFunc(u.accepted, func(_ reply.Key, at time.Duration) bool { return now-at > neverExecuted })
}

// status is what Status says.
func (u *UpdateStats) status() Updates {
	s := Updates{Times: u.times.snapshot(), Nanos: u.times.total.Load(),
		Calls: Latency{Times: u.calls.snapshot(), Nanos: u.calls.total.Load()}, Application: map[string]Latency{}}
	for method, h := range u.methods {
		s.Application[strings.ToLower(method)] = Latency{Times: h.snapshot(), Nanos: h.total.Load()}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	s.Executed = u.executed
	if u.next < 2 {
		return s
	}
	last, first := &u.seconds[(u.next-1)%len(u.seconds)], &u.seconds[max(0, u.next-len(u.seconds))%len(u.seconds)]
	s.PerS = float64(last.executed-first.executed) / (last.at - first.at).Seconds()
	s.MeanMS, s.MostMS = last.times.since(&first.times)
	s.Calls.MeanMS, s.Calls.MostMS = last.calls.since(&first.calls)
	return s
}

// Bound returns the latency bound for the agreed round-trip time, or for suspect.floor while there is none.
func Bound(shared *host.Shared, cfg *config.Config, j *Judgement) bound.Terms {
	var roundTrip time.Duration
	if j.AcceptableMS != nil {
		roundTrip = time.Duration(*j.AcceptableMS * float64(time.Millisecond))
	}
	s := bound.SettingsOf(shared.CoreConfig(host.LocalOf(cfg.Node, cfg.Cluster)))
	s.ReconRate = int64(float64(cfg.Node.Network.RateBits) / 8 * cfg.Node.Network.ReconShare)
	s.BaseRate = capacity.Assess(cfg.Cluster, cfg.Node.Network).BaseRate
	return bound.Published(s, roundTrip)
}

// setBound fills in the latency bound for the round-trip time that the replicas have agreed on. That time lies between
// measurements of correct replicas. It is unknown at the start of a view, and if the leader is not monitored.
func (s *Updates) setBound(shared *host.Shared, cfg *config.Config, j *Judgement) {
	if j.AcceptableMS == nil || j.LimitMS == nil {
		return
	}
	t := Bound(shared, cfg, j)
	view := milliseconds(t.View)
	s.BoundMS, s.ViewChangeMS, s.RestartMS = &view, milliseconds(t.ViewChange), milliseconds(t.Abstention+t.ViewChange)
	s.EpochChangeMS = milliseconds(t.EpochChange(bound.Handoff{Dial: cfg.Node.Network.DialMin}))
}
