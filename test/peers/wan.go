package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/lab/bench/latency"
	"github.com/primebft/prime/internal/lab/bench/stall"
	"github.com/primebft/prime/internal/lab/regions"
)

// condition distinguishes a scenario from a correct cluster with clients at all replicas.
type condition string

const (
	normal       condition = ""
	oneReplica   condition = "one-replica" // has all clients
	slowLeader   condition = "slow-leader"
	killedLeader condition = "killed-leader"    // at the end of the warm-up
	oldLeader    condition = "mixed-old-leader" // r1 and r2 run the engine's commit, and the others this tree
	newLeader    condition = "mixed-new-leader" // r3 and r4 run the commit
)

func (c condition) faulty() bool { return c == slowLeader || c == killedLeader }
func (c condition) mixed() bool  { return c == oldLeader || c == newLeader }

// check rejects a run in which the faulty replica was not the leader, because its figures would be too good.
func (c condition) check(all []done) error {
	for _, d := range all {
		if c == killedLeader && d.EarlyChanges > 0 || c == slowLeader && d.LeaderChanges > 0 {
			return errReplaced
		}
	}
	return nil
}

var errReplaced = errors.New("the first leader was replaced too early; repeat the part on an idle machine")

// scenario is a load on an emulated network. It has either a rate or outstanding updates, both for the whole cluster.
type scenario struct {
	Network     network
	Condition   condition
	Rate        int // updates per second
	Outstanding int
}

// name identifies the scenario among those of its network.
func (s scenario) name() string {
	switch {
	case s.Condition != normal:
		return string(s.Condition)
	case s.Rate > 0:
		return fmt.Sprint("rate-", s.Rate)
	}
	return fmt.Sprint("outstanding-", s.Outstanding)
}

func (s scenario) part(engine string) part {
	links := cmp.Or(s.Network.Regions, fmt.Sprint(s.Network.Mbit, "mbit"))
	name := fmt.Sprintf("n%d/%s/%s/%s", s.Network.Sites, links, s.name(), engine)
	return part{name: name, engine: engine, scenario: s}
}

// wanEngines returns the engines with signing clients, and raft.
func wanEngines(commits []string) []string {
	names := []string{secureName}
	for _, commit := range commits {
		names = append(names, atRevision(secureName, commit))
	}
	return append(names, smartSecureName, raftName)
}

var networks = []network{
	{4, 10, 50 * time.Millisecond, ""}, {7, 10, 50 * time.Millisecond, ""},
	{4, 1000, 0, regions.Continent}, {4, 1000, 0, regions.World},
}

// scenarios are in the order of the tables.
func (n network) scenarios() []scenario {
	const light = 30
	if n.Regions != "" { // a peak would measure the machine's CPUs
		return []scenario{{n, normal, 800, 0}, {n, oldLeader, 800, 0}, {n, newLeader, 800, 0}}
	}
	// A leader's uplink needs about a second for so many updates of 300 bytes at 10 Mbit/s.
	busy := 100 * n.Sites
	if n.Sites == replicas {
		busy *= 3
	}
	all := []scenario{
		{n, normal, light, 0}, {n, normal, 200, 0}, {n, normal, 0, busy}, {n, normal, 0, 3 * busy},
		{n, oneReplica, 0, busy}, {n, slowLeader, light, 0}, {n, killedLeader, light, 0},
	}
	if n.Sites == replicas {
		all = append(all, scenario{n, oldLeader, 0, busy}, scenario{n, newLeader, 0, busy})
	}
	return all
}

// wanParts returns the parts of --wan.
func wanParts(commits []string) (all []part) {
	for _, n := range networks {
		for _, s := range n.scenarios() {
			for _, e := range wanEngines(commits) {
				switch _, commit := splitRevision(e); {
				case s.Condition == slowLeader && e == raftName: // its leader can delay updates without limit
				case s.Condition.mixed() && commit == "":
				default:
					all = append(all, s.part(e))
				}
			}
		}
	}
	return all
}

// wanFigures are the additional results of a run on an emulated network.
type wanFigures struct {
	DurationMS    float64 `json:"duration_ms"`
	PauseMS       float64 `json:"longest_pause_ms"` // between two executions at a replica
	LeaderChanges uint64  `json:"leader_changes"`   // including those before the measurement
	MeanKbit      float64 `json:"mean_uplink_kbit_per_s"`
	BusiestKbit   float64 `json:"busiest_uplink_kbit_per_s"`
	Dropped       float64 `json:"dropped_share"` // of the packets, by full queues
	Late          float64 `json:"late_share"`    // of the delivered packets, because the router lacked CPU time
}

func newWANFigures(all []done, uplinks []traffic, duration time.Duration) (f wanFigures) {
	f.DurationMS = latency.Milliseconds(duration)
	for _, d := range all {
		f.PauseMS = max(f.PauseMS, latency.Milliseconds(d.Pause))
		f.LeaderChanges = max(f.LeaderChanges, d.LeaderChanges)
	}
	var delivered, dropped, late int
	for _, t := range uplinks {
		kbit := float64(t.bytes) * 8 / 1000 / duration.Seconds()
		f.MeanKbit, f.BusiestKbit = f.MeanKbit+kbit/float64(len(uplinks)), max(f.BusiestKbit, kbit)
		delivered, dropped, late = delivered+t.delivered, dropped+t.dropped, late+t.late
	}
	f.Dropped = float64(dropped) / float64(max(1, delivered+dropped))
	f.Late = float64(late) / float64(max(1, delivered))
	return f
}

// connectTime lets all links come up before the load starts. A replica is ready as soon as it has a quorum.
const connectTime = 2 * time.Second

// measureWAN starts a cluster on an emulated network, measures it, and compares its replicas.
func (b *bench) measureWAN(ctx context.Context, p part) (_ run, err error) {
	limit := readyLimit + b.warmUp + b.duration + settleLimit
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the run did not end within %s", limit))
	defer cancel()
	defer func() { err = errors.Join(context.Cause(ctx), err) }()
	s, cond := setup{Durable: true, WAN: p.scenario}, p.scenario.Condition
	c, err := b.start(ctx, p.engine, s, func(s *setup) {
		s.Late = cond == slowLeader && s.ID == 1
		if cond.mixed() && (s.ID > 2) == (cond == oldLeader) {
			s.Program = b.self
		}
	})
	if err != nil {
		return run{}, err
	}
	defer c.close()
	sleepUntil(ctx, stall.Now()+int64(connectTime))
	l := b.load(p)
	l.Least, l.Ramp, l.Watch = 1, b.warmUp/4, true
	all, uplinks, err := c.runScenario(ctx, p, l)
	if err != nil {
		return run{}, err
	}
	if err := cond.check(all); err != nil {
		return run{}, err
	}
	r := newRun(p, all, b.duration, 0)
	r.WAN = newWANFigures(all, uplinks, b.duration)
	return r, nil
}

// share returns the load of replica id.
func (p part) share(l load, id, leader int) load {
	s := p.scenario
	first, last := 1, s.Network.Sites // the replicas that have clients
	switch {
	case p.engine == raftName && s.Rate > 0: // each replica skips its updates while it is not the leader
		first, last = id, id
	case p.engine == raftName:
		first, last = leader, leader
	case s.Condition == oneReplica:
		first = last
	case s.Condition.faulty():
		first = 2
	}
	if count := last - first + 1; id >= first && id <= last {
		l.Slots, l.Rate = s.Outstanding/count, float64(s.Rate)/float64(count)
	}
	return l
}

// runScenario returns the results of the surviving replicas, and the traffic during the measurement.
func (c *cluster) runScenario(ctx context.Context, p part, l load) ([]done, []traffic, error) {
	// r1 leads, except in raft, where only the leader takes updates.
	leader := 1 + slices.IndexFunc(c.processes, func(m *member) bool { return m.takes })
	if leader == 0 {
		return nil, nil, errors.New("no replica takes updates")
	}
	for _, m := range c.processes {
		if err := m.orders.Encode(order{Load: p.share(l, m.id, leader)}); err != nil {
			return nil, nil, err
		}
	}
	sleepUntil(ctx, l.From)
	c.router.takeTraffic()
	if p.scenario.Condition == killedLeader {
		c.processes[leader-1].close()
		c.processes = slices.Delete(c.processes, leader-1, leader)
	}
	sleepUntil(ctx, l.To)
	uplinks := c.router.takeTraffic()
	all, err := c.collect()
	if err != nil {
		return nil, nil, err
	}
	var answered, executed uint64
	for _, d := range all {
		answered, executed = answered+d.Updates, max(executed, d.Executed)
	}
	if answered == 0 {
		return nil, nil, errors.New("no running replica completed an update; use a longer --duration")
	}
	if p.engine == raftName && p.scenario.Condition == killedLeader {
		answered = executed // the count of the first leader's clients is lost
	}
	return all, uplinks, c.compare(answered)
}

// sleepUntil waits for a time on the clock of package stall, or for the end of ctx.
func sleepUntil(ctx context.Context, t int64) {
	select {
	case <-time.After(time.Duration(t - stall.Now())):
	case <-ctx.Done():
	}
}
