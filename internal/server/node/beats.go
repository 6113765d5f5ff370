package node

import (
	"context"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/server/monitor"
)

// quorumPoll is the least time between two counts of the connections while a heartbeat waits for a quorum.
const quorumPoll = 20 * time.Millisecond

// backlogPoll is the time between two checks while a tick waits for the application to finish earlier records.
const backlogPoll = 250 * time.Millisecond

// beats schedules the heartbeat requests that give the application a no-op. The loop sets no timer for them: it runs
// at least once a second, and whenever a peer sends a message.
type beats struct {
	fixed  time.Duration // Options.Tick
	ticker app.Ticker    // the application, if it chooses the interval
	due    clock.Instant // of the next call of loop.beat

	requested bool // see Node.RequestHeartbeat
}

// RequestHeartbeat makes ordered time advance in an idle cluster, within about a second. Calls during that time share
// one heartbeat. It has no effect under rules 1.
func (n *Node) RequestHeartbeat(ctx context.Context) {
	n.loop.call(ctx, func(l *loop) { l.app.beats.requested = true })
}

// newBeats prefers the option's interval to that of the application. ticker may be nil.
func newBeats(option time.Duration, ticker app.Ticker, rules int) beats {
	if option > 0 || rules <= config.ReleaseRules { // its frozen core has no heartbeats
		return beats{fixed: option}
	}
	return beats{ticker: ticker}
}

// interval returns the time between two ticks, or 0 for none.
func (b *beats) interval() time.Duration {
	if b.ticker == nil {
		return b.fixed
	}
	if requested := b.ticker.TickInterval(); requested > 0 {
		return max(requested, time.Second)
	}
	return 0
}

// beat introduces a heartbeat if ordered time is stale, on request, or if the application needs a record to migrate.
func (l *loop) beat(now clock.Instant) {
	b := &l.app.beats
	needed := b.requested || l.awaitsMigration()
	age := time.Duration(time.Now().UnixNano() - l.host.Ordered().Time).Abs() // ordered time may be ahead
	interval := b.interval()
	switch {
	case !needed && interval == 0 && b.ticker == nil:
		b.due = clock.Never
	case !needed && interval == 0: // a process that attaches later may request ticks
		b.due = now.Add(time.Second)
	case !needed && age < interval:
		b.due = now.Add(interval - age)
	case !needed && !l.app.records.Idle(): // ticks that are slower than their interval would crowd out all updates
		b.due = now.Add(backlogPoll)
	case connected(l.queues.net.Peers()) < l.shared.Group().Quorum(): // Drain would wait for the request
		b.due = now.Add(quorumPoll)
	default:
		b.due = now.Add(max(interval, time.Second))
		b.requested = false
		l.host.Beat(l.now)
		l.endStep(monitor.InputTick)
	}
}

// awaitsMigration reports whether the epoch has an application version, and may have no ordinal yet. Replicas and
// followers hold queries until then, see delivery.Unmigrated.
func (l *loop) awaitsMigration() bool {
	c, executed, began := &l.cfg.Cluster, l.executedOrdinal(), l.checkpoints.Began()
	unknown := began == 0 && c.Epoch > l.start.firstEpoch // to a replica that has joined
	return c.ApplicationVersion > 0 && executed == l.intake.firstOrdinal.Load() && (unknown || executed <= began)
}
