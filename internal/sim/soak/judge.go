package soak

import (
	"errors"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/storage"
)

// lifeUpdate is an update that a correct replica has accepted.
type lifeUpdate struct {
	served  time.Duration // judge.served when it was accepted
	allowed time.Duration // what it may take of that
}

// judge holds a life to what its users and operators expect. An update may take some time, of which only that counts in
// which a quorum of correct replicas is there, and has been for a moment.
type judge struct {
	l         *life
	ordinals  [][32]byte // what the application is after each
	served    time.Duration
	since     clock.Instant // when served was counted last
	settled   clock.Instant // from when on a quorum is there; Never while none is
	recovered clock.Instant // when the recovery time of all injected faults ends
	held      int
	accepted  int // updates, including those of one-time clients
	judged    int // held updates for which any time counted
	slowest   time.Duration
	bound     time.Duration
	ratio     float64
	views     uint64
	troubles  int // that may cost leaders their place
	recent    []wire.ClientID
	evicted   int // sessions that had to go for another
	largest   int64
	measureAt clock.Instant // when the gauge is used next
	gauge     *check.Gauge
}

func (j *judge) init(l *life) {
	j.l, j.gauge, j.bound = l, check.NewGauge(), l.allows()
}

// momentOfGrace is how long replicas that are back may take until updates count again: they go through their logs, find
// out what they missed, and are told it.
const momentOfGrace = 3 * time.Second

// slowestCommit is what a commit takes at most where it takes longest.
func (l *life) slowestCommit() (most time.Duration) {
	for _, d := range l.lives {
		if !d.liar() {
			most = max(most, d.commit)
		}
	}
	return most
}

// longestPongHold is the longest time for which a running correct replica holds a PONG. The hold outlasts a period of
// slow commits; see "Disks" in docs/spec/latency-bound.md.
func (l *life) longestPongHold() (longest time.Duration) {
	for _, d := range l.lives {
		if d.up && !d.liar() {
			longest = max(longest, d.Host.Patience())
		}
	}
	return longest
}

// delays returns the current delays of links and disks. checkPongHold limits the only one that is observed.
func (l *life) delays() bound.Delays {
	return bound.Delays{Bounded: l.plan.net.LatencyMax, Timely: l.plan.net.TimelyMax, Commit: l.slowestCommit(),
		PongHold: l.longestPongHold()}
}

// settings returns the settings of all replicas.
func (l *life) settings() bound.Settings {
	return bound.Settings{Group: l.plan.group, Rules: l.setup.Rules.Number, Limits: l.plan.limits, Timing: l.plan.timing}
}

// allows is the bound for an update that is accepted now.
func (l *life) allows() time.Duration { return check.AfterFaults(l.settings(), l.delays()) }

// changed notes that replicas came or went, or that disks have become slower.
func (j *judge) changed() {
	l := j.l
	j.count()
	j.recovered = max(j.recovered, l.now.Add(l.recovery()))
	if j.settled = clock.Never; l.present() >= l.plan.group.Quorum() {
		j.settled = l.now.Add(momentOfGrace)
	}
	j.extendBounds()
}

// extendBounds gives every pending update at least the bound of an update that is accepted now.
func (j *judge) extendBounds() {
	allowed := j.l.allows()
	for _, d := range j.l.lives {
		for _, u := range d.pending {
			u.allowed = max(u.allowed, allowed)
		}
	}
}

// count brings served up to date.
func (j *judge) count() {
	now := j.l.now
	if from := max(j.since, j.settled); from < now {
		j.serve(now.Sub(from))
	}
	j.since = now
}

// accept notes that a replica has taken an update.
func (j *judge) accept(d *dweller, u *wire.Update) {
	j.count()
	d.pending[check.UpdateKey{Client: u.Client, Seq: u.Seq}] = &lifeUpdate{served: j.served, allowed: j.l.allows()}
}

// awaits reports whether a client waits for a result.
func (j *judge) awaits(client wire.ClientID) bool {
	for _, d := range j.l.lives {
		for key := range d.pending {
			if key.Client == client {
				return true
			}
		}
	}
	return false
}

// executed checks an ordinal against what others have executed, and what was in it.
func (j *judge) executed(d *dweller, e *effect.Delivery) {
	l := j.l
	if e.Ordinal > uint64(len(j.ordinals)) {
		j.ordinals = append(j.ordinals, d.state.Chain)
		for i := range e.Updates {
			j.use(e.Updates[i].Client)
			l.clients.executed(&e.Updates[i])
		}
	} else if j.ordinals[e.Ordinal-1] != d.state.Chain {
		l.fail("%s disagrees with another correct replica about the history up to ordinal %d", d.ID, e.Ordinal)
		return
	}
	j.count()
	for i := range e.Dropped {
		r := &e.Dropped[i]
		if key := (check.UpdateKey{Client: r.Client, Seq: r.Seq}); d.pending[key] != nil {
			l.fail("%s executes update %d of a client without effect, for reason %d", d.ID, r.Seq, r.Why)
		}
	}
	for i := range e.Updates {
		key := check.UpdateKey{Client: e.Updates[i].Client, Seq: e.Updates[i].Seq}
		u := d.pending[key]
		if u == nil {
			continue
		}
		delete(d.pending, key)
		j.held++
		if j.served > u.served {
			j.judged++
		}
		if took := j.served - u.served; took > u.allowed {
			l.fail("%s executes an update after %v; the bound is %v", d.ID, took, u.allowed)
		} else if ratio := float64(took) / float64(u.allowed); ratio > j.ratio {
			j.ratio, j.slowest, j.bound = ratio, took, u.allowed
		}
	}
}

// use counts how often a session has to go for another.
func (j *judge) use(c wire.ClientID) {
	if at := slices.Index(j.recent, c); at >= 0 {
		j.recent = slices.Delete(j.recent, at, at+1)
	} else if len(j.recent) >= min(j.l.plan.limits.Sessions, 64) {
		j.recent = j.recent[1:]
		j.evicted++
	}
	j.recent = append(j.recent, c)
}

// jumped notes that a replica goes on after a checkpoint: what it had accepted may be in what it leaves out.
func (j *judge) jumped(d *dweller) {
	if d.state.Ordinal > uint64(len(j.ordinals)) || j.ordinals[d.state.Ordinal-1] != d.state.Chain {
		j.l.fail("%s resumes with a state of ordinal %d that no correct replica had", d.ID, d.state.Ordinal)
	}
	clear(d.pending)
}

// seen looks at what a correct replica says of itself and of others.
func (j *judge) seen(d *dweller, out *host.Output) {
	l := j.l
	j.accepted -= len(out.Refused)
	for i := range out.Refused {
		r := &out.Refused[i]
		key := check.UpdateKey{Client: r.Client, Seq: r.Seq}
		if d.pending[key] == nil {
			continue // of somebody who passes by
		}
		delete(d.pending, key)
		switch r.Why {
		case effect.Expired:
			l.fail("%s rejects an update as expired although the client's clock is right", d.ID)
		case effect.Crowded:
			l.fail("%s has no free session for a client, although it has few clients", d.ID)
		}
	}
	for i := range out.Evidence {
		if culprit := out.Evidence[i].First.Sender; l.plan.liars[culprit] == nil {
			l.fail("%s blacklists the correct replica %s because of two %s", d.ID, culprit, out.Evidence[i].First.Kind)
		}
	}
	for i := range out.Events {
		if e := &out.Events[i]; e.Kind == trace.Installed && e.View > j.views {
			j.views = e.View
			l.note("%s installs view %d", d.ID, e.View)
		}
	}
	if out.ImageSkipped || out.Full {
		l.note("the log of %s is nearly full: %d bytes", d.ID, d.Log.Extent().Bytes)
	}
}

// allowed is how many views the troubles of a life explain: each may cost the leader its place, and that of its
// successor, which was not there either, or lies. What a commit costs has to be learned in the beginning.
func (j *judge) allowed() uint64 { return uint64(10 + 2*j.troubles) }

// look checks, once a second, everything that has to stay inside its limits.
func (j *judge) look() {
	l := j.l
	j.count()
	j.extendBounds() // a slow commit can end, and raise the PONG hold, after its disk has recovered
	if j.views > j.allowed() {
		l.fail("view %d after %d faults, which justify %d: correct leaders are being replaced", j.views, j.troubles,
			j.allowed())
	}
	measured := l.now >= j.measureAt
	if measured {
		j.measureAt = l.now.Add(j.pause())
	}
	for _, d := range l.lives {
		if d.liar() || !d.up {
			continue
		}
		j.largest = max(j.largest, d.Log.Extent().Bytes)
		j.checkPongHold(d)
		for key, u := range d.pending {
			if took := j.served - u.served; took > u.allowed {
				l.fail("%s has accepted update %d but not executed it for %v; the bound is %v", d.ID, key.Seq, took, u.allowed)
				return
			}
		}
		if !measured {
			continue
		}
		if err := check.WithinLimits(d.Host.Core(), j.gauge,
			check.Sizes{Limits: l.plan.limits, Group: l.plan.group}); err != nil {
			l.fail("%s: %v", d.ID, err)
		}
	}
}

// checkPongHold verifies that a replica's commits explain its PONG hold. The bound depends on the hold, so a wrong one
// would hide slow updates. A message waits for at most two commits and the pause between them. A busy replica can
// also mistake up to two check intervals of its own pause for such a wait. Only the size of the hold is checked here;
// TestBoundAfterSlowCommits checks that it expires.
func (j *judge) checkPongHold(d *dweller) {
	limit := 2*d.maxCommit + time.Millisecond + 2*j.l.plan.timing.Suspect.Check
	if hold := d.Host.Patience(); hold > limit {
		j.l.fail("%s holds PONGs for %v, but its commits explain only %v", d.ID, hold, limit)
	}
}

// pause is how long nobody measures what a core holds. As delivered that is tens of thousands of ordinals, and counting
// them every second takes longer than everything else in a life.
func (j *judge) pause() time.Duration {
	if j.l.options.Delivered {
		return time.Minute
	}
	return time.Second
}

// longestHold is how long a replica takes nothing new at most, while it shortens its log: troubles end.
const longestHold = time.Minute

// holds gives every update more time while a correct replica accepts no input because its WAL is nearly full.
func (j *judge) holds(d *dweller) {
	l := j.l
	if d.liar() || !d.Host.Congested() {
		d.held, d.holding = 0, 0
		return
	}
	if d.held != 0 {
		more := l.now.Sub(d.held)
		if d.holding += more; d.holding > longestHold {
			l.fail("%s has accepted no new input for %v: its log has %d bytes", d.ID, d.holding, d.Log.Extent().Bytes)
		}
		for _, other := range l.lives {
			for _, u := range other.pending {
				u.allowed += more
			}
		}
	}
	d.held = l.now
}

// broken is why a replica may stop because of its log: its disk is full.
func (j *judge) broken(d *dweller, err error) {
	if !errors.Is(err, storage.ErrFull) || d.disk.Room < 0 {
		j.l.fail("%s stops because of its log, of %d bytes: %v", d.ID, d.Log.Extent().Bytes, err)
	}
}
