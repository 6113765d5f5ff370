package epochs

import (
	"math"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/kernel"
)

// absence is a run in which replicas are down for several epochs, and then return. A script orders the changes and
// outages. The seed draws the script's parameters, message loss, attacks, and crashes during writes.
type absence struct {
	*simulation
	away      []*machine    // the machines that the script has stopped, or not yet started
	pruned    bool          // the other machines prune their histories before those return
	released  *machine      // the machine that operators are releasing from its epoch, or nil
	slowUntil clock.Instant // see downloadTime
}

// script is a sequence of steps. A step may advance the simulation.
type script []func()

const (
	absenceEvery = 4 // one seed in so many has an absence
	// slowDownload outlasts an ordinary check at the start, but not the timeout of a request.
	slowDownload = membership.StaleCheckTime + 200*time.Millisecond
)

func (o Options) hasAbsence() bool {
	return o.Seed%absenceEvery == 0 && !o.Resets && !o.Long && !o.Mixed && !o.Amnesia
}

// runAbsence simulates the absence of a seed. watch may be nil.
func runAbsence(o Options, watch observer) Report {
	a, draw := newAbsence(o, watch)
	if a.Violation == nil {
		a.play(draw())
	}
	return a.result()
}

// newAbsence creates the cluster of a seed, and returns the function that draws its script.
func newAbsence(o Options, watch observer) (*absence, func() script) {
	p, rng, a := drawPlan(o.Seed), cluster.Stream(o.Seed, 27), new(absence)
	p.scripted, p.changes, p.observer = true, 0, watch
	p.stableAt = clock.Instant(time.Hour) // until the script ends
	p.commit, p.snapshot, p.pause = time.Millisecond, time.Millisecond, 100*time.Millisecond
	p.faultInterval, p.crashOneIn = 100*time.Millisecond, max(p.crashOneIn, 10)
	p.net.LatencyMax, p.net.TimelyMax, p.net.Loss = time.Millisecond, time.Millisecond, min(p.net.Loss, 0.01)
	p.first.Rules, p.first.F, p.first.K = config.NewestRules, 1, rng.IntN(2)
	p.byzantine, a.pruned = p.first.K, rng.IntN(2) == 0
	draw := a.missChanges
	switch o.Seed / absenceEvery % 4 {
	case 1:
		draw = a.joinAfterRotations
	case 2, 3:
		draw = a.missForcedChange
		p.first.K, p.look = 1, time.Second // a third of a look must outlast the first request for a report
	}
	s := newSimulation(&o, p)
	a.simulation, s.absence = s, a
	s.report.Cluster += ", with absent replicas"
	s.After(0, s.submit)
	return a, draw
}

// play runs a script that ends with startAbsent, and checks that the absent machines return.
func (a *absence) play(steps script) {
	for _, step := range slices.Concat(script{a.settle}, steps, script{a.awaitReturn, a.finish}) {
		if a.Violation == nil {
			step()
		}
	}
}

// missChanges stops one member for several epochs. Most of its peers may rotate their keys meanwhile. After its
// return, it must finish an epoch alone.
func (a *absence) missChanges() script {
	correct := a.correctMachines()
	steps := a.drawChanges(a.Rand.IntN(2), correct)
	steps = append(steps, func() { a.stop(correct[0]) })
	if a.Rand.IntN(2) == 0 {
		for _, m := range correct[2:] {
			steps = append(steps, func() { a.rotate(m) })
		}
	}
	return slices.Concat(steps, a.drawChanges(2, correct[1:]), script{a.startAbsent, a.awaitReturn, a.settle,
		func() { a.release(correct[0], correct[1:]) }, a.startAbsent})
}

// release makes a change, and stops the peers of m as soon as m has finished the epoch. Operators then let m enter the
// next epoch without them.
func (a *absence) release(m *machine, peers []*machine) {
	e := a.newest
	c := e.Cluster
	drawWindows(a.Rand, &c.Limits)
	a.submitChange(change.Signed, a.signOrdinary(c))
	deadline := a.Now.Add(recoveryLimit)
	a.Run(func() bool { return a.Now > deadline || e.next != nil || m.replica != nil && m.replica.status.over })
	if e.next != nil { // a peer has left first
		a.settle()
		return
	}
	a.stop(peers...)
	a.released, a.pruned = m, false
	a.await("the released replica to enter the next epoch", func() bool {
		if r := m.replica; r != nil && r.epoch == e {
			r.member.Release()
			r.wakeMember()
		}
		return e.next != nil
	})
	a.released = nil
}

// joinAfterRotations sets up a new member from a change that key rotations overtake, so that its epoch never begins.
// Without a Byzantine member, the change may also lower f.
func (a *absence) joinAfterRotations() script {
	correct, added := a.correctMachines(), a.addMachine(false)
	steps := script{func() {
		c := a.newest.Cluster
		c.Replicas = slices.Clone(c.Replicas)
		id := int(a.newest.id(correct[0]))
		if a.plan.byzantine == 0 && a.Rand.IntN(4) > 0 {
			c.F, c.K, c.Replicas, id = 0, 1, c.Replicas[:3], 3
		}
		c.Replicas[id-1] = added.asMember(id)
		added.running, a.away = a.signOrdinary(c), []*machine{added}
	}}
	for _, m := range correct[1 : 2+a.Rand.IntN(2)] {
		steps = append(steps, func() { a.rotate(m) })
	}
	steps = append(steps, func() { a.commit(a.rebased(added.running.document, a.newest)) })
	if a.Rand.IntN(2) == 0 {
		steps = append(steps, a.reconfigure)
	}
	return append(steps, a.startAbsent)
}

// missForcedChange lets two of six members continue by force. The other four are a quorum of the old epoch, may have
// executed further ordinals there, and start at the same time. One of them usually remains a member.
func (a *absence) missForcedChange() (steps script) {
	correct := a.correctMachines()
	survivors, absent := correct[:2], correct[2:]
	members := append(slices.Clone(survivors), a.addMachine(false))
	if a.Rand.IntN(5) > 0 { // otherwise f falls to 0
		members = append(members, absent[0])
	}
	if a.Rand.IntN(2) == 0 { // the forced change is not the first that this replica misses
		steps = script{func() { a.stop(absent[0]) }, a.reconfigure}
	}
	if a.Rand.IntN(2) == 0 {
		steps = append(steps, func() { a.isolate(survivors) })
	}
	steps = append(steps, func() { a.stop(absent...) }, func() { a.force(survivors, members) })
	steps = append(steps, a.drawChanges(a.Rand.IntN(3), survivors)...)
	return append(steps, func() {
		// A start waits for evidence only if the histories are pruned and a download is slow, so favor that case.
		slow := a.Rand.IntN(3) > 0 || a.pruned && a.Rand.IntN(2) == 0
		if slow {
			a.slowUntil = a.Now.Add(500 * time.Millisecond)
		}
		if !a.pruned { // one survivor can show the completion, but cannot confirm the epoch alone
			for _, m := range members[1:3] {
				a.crash(m, kernel.Span(a.Rand, 0, time.Second))
			}
		}
	}, a.startAbsent)
}

// correctMachines returns the correct members in random order.
func (a *absence) correctMachines() []*machine {
	return slices.DeleteFunc(slices.Clone(a.newest.machines), (*machine).Byzantine) // bootstrap has shuffled them
}

// drawChanges returns n steps, each an ordinary change or a key rotation of one of the machines.
func (a *absence) drawChanges(n int, machines []*machine) (steps script) {
	for range n {
		m := kernel.Choose(a.Rand, machines...)
		steps = append(steps, kernel.Choose(a.Rand, a.reconfigure, func() { a.rotate(m) }))
	}
	return steps
}

// await advances the simulation until done returns true. Exceeding recoveryLimit is a violation.
func (a *absence) await(what string, done func() bool) {
	for deadline := a.Now.Add(recoveryLimit); a.Violation == nil && !done(); a.advance(20 * time.Millisecond) {
		if a.Now > deadline {
			a.Fatalf("timed out after %v waiting for %s", recoveryLimit, what)
		}
	}
}

// advance simulates a period of time.
func (a *absence) advance(d time.Duration) {
	over := false
	a.After(d, func() { over = true })
	a.Run(func() bool { return over })
}

// settle waits until the correct members, except the absent ones, have executed an ordinal of the newest epoch.
func (a *absence) settle() {
	a.await("the members to execute updates in the newest epoch", func() bool {
		e := a.newest
		return !slices.ContainsFunc(e.machines, func(m *machine) bool {
			at := min(m.App.Ordinal, e.History.Len())
			works := m.activeIn(e) && at > 0 && e.History.Entries[at-1].Epoch == e.Epoch
			return !works && !m.Byzantine() && !slices.Contains(a.away, m)
		})
	})
}

// awaitSuccessor waits until the cluster works in the epoch after e.
func (a *absence) awaitSuccessor(e *epoch) {
	a.await("the next epoch", func() bool { return e.next != nil })
	a.settle()
}

// stop stops machines until startAbsent.
func (a *absence) stop(machines ...*machine) {
	for _, m := range machines {
		if !slices.Contains(a.away, m) {
			a.Logf("%s is absent", m)
			m.Stop()
			a.away = append(a.away, m)
		}
	}
}

// isolate partitions machines from the others for a while.
func (a *absence) isolate(machines []*machine) {
	const duration = time.Second
	c := kernel.Cut{From: a.Now, Until: a.Now.Add(duration), Lost: true}
	for _, m := range machines {
		c.Side = c.Side.With(m.Number)
	}
	a.Logf("%s are partitioned from the others for %v", c.Side, duration)
	a.plan.net.Cuts = append(a.plan.net.Cuts, c)
	a.advance(duration)
}

// signOrdinary returns the epoch of a change to the members and settings of c.
func (a *absence) signOrdinary(c config.Cluster) *epoch {
	signed := reconfig.Change{Next: c, Until: a.deadline(time.Hour)}
	signed.AllowRebase(&a.newest.Cluster)
	return a.sign(a.newest, signed)
}

// commit submits a change file, and waits for the next epoch.
func (a *absence) commit(next *epoch) {
	a.submitChange(change.Signed, next)
	a.awaitSuccessor(next.before)
}

// reconfigure makes an ordinary change that keeps the members.
func (a *absence) reconfigure() {
	c := a.newest.Cluster
	drawWindows(a.Rand, &c.Limits)
	a.commit(a.signOrdinary(c))
}

// rotate gives a running member a new session key.
func (a *absence) rotate(m *machine) {
	e := a.newest
	m.keys = append(m.keys, m.deriveKey(len(m.keys)))
	a.proposeKey(m, e)
	a.awaitSuccessor(e)
}

// force makes and completes a forced reconfiguration to the given members, from the state of the survivors.
func (a *absence) force(survivors, members []*machine) {
	e := a.newest
	a.advance(2 * a.plan.net.HiccupMax) // messages in flight arrive
	var force func()
	force = func() { a.forceChange(e, forced{survivors: survivors, members: members, retry: force}) }
	force()
	a.await("the completion", func() bool {
		return !slices.ContainsFunc(survivors, func(m *machine) bool { return m.dir.completions[e.next] == nil })
	})
	a.awaitSuccessor(e)
}

// startAbsent prunes the histories of the other machines if the run does so, and starts the absent ones.
func (a *absence) startAbsent() {
	a.signOrdinary(a.newest.Cluster) // it is abandoned, and Byzantine replicas show it
	if upTo := a.newest.Cluster.Epoch - 1; a.pruned {
		a.Logf("the members prune the changes up to epoch %d", upTo)
		for _, m := range a.machines {
			if m.running == a.newest {
				m.dir.prune(upTo)
			}
		}
		a.replayer.withheld = kernel.Choose(a.Rand, 0, upTo, upTo)
	}
	a.Logf("%v start", a.away)
	for _, m := range a.away {
		a.within(20*time.Millisecond, func() { a.restart(m) })
	}
}

// awaitReturn waits until each absent machine has entered the newest epoch, or has learned of its removal. Operators
// help only where docs/spec/succession.md forbids a skip: a new member whose change lowers f, a removed replica, and
// one whose ordinals were rolled back. The last two must first report that their configuration is outdated.
func (a *absence) awaitReturn() {
	a.await("the absent replicas to return", func() bool {
		a.away = slices.DeleteFunc(a.away, func(m *machine) bool { return m.gone || m.activeIn(a.newest) })
		for _, m := range a.away {
			switch r := m.replica; {
			case r == nil || !a.pruned:
			case !r.epoch.hasBegun() && r.epoch.Cluster.FormerF > 0 && a.Now.Sub(r.Offset) > 4*a.plan.look:
				a.Logf("operators give %s the current configuration", m)
				m.Stop()
				m.running = a.newest
				a.restart(m)
			case !r.status.outdated:
			case a.newest.id(m) == 0:
				a.Logf("operators stop %s, which was removed", m)
				m.destroy()
			case r.progress().Executed > a.newest.keptSince(r.epoch):
				a.Logf("operators recover %s as after a lost disk", m)
				m.Stop()
				a.wipe(m)
				m.running, m.dir.blank, m.dir.identityOnly = a.newest, true, true
				a.restart(m)
			}
		}
		return len(a.away) == 0
	})
}

// finish ends the fault phase, and checks that the cluster recovers.
func (a *absence) finish() {
	a.StableAt = a.Now
	a.stabilize()
	a.run()
}

// downloadTime returns the additional delay of an answer that can be large. a may be nil.
func (a *absence) downloadTime(topic membership.Topic) time.Duration {
	if a != nil && a.Now < a.slowUntil && (topic == membership.AskChain || topic == membership.AskLedger) {
		return slowDownload
	}
	return 0
}

// checkResume is called when a replica has passed its check at the start. An absent replica always reaches survivors
// that can prove a forced reconfiguration, so it must not resume an earlier epoch. a may be nil.
func (a *absence) checkResume(r *replica) {
	if a != nil && slices.Contains(a.away, r.machine) && a.newest.keptSince(r.epoch) != math.MaxUint64 {
		a.Fatalf("%s resumes its epoch, although its peers can prove a later forced reconfiguration", r)
	}
}
