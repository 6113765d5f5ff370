package sweep

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/outcomecheck"
	"github.com/primebft/prime/manage"
)

// event is a column of the recovery matrix: what happens while an application is in a phase.
type event struct {
	name string
	run  func(*matrixCell)
	// lacks returns why the event cannot happen to a kind of application in a phase; empty if it can.
	lacks func(*phase, Application) string

	// prepare, if not nil, runs before the application enters the phase.
	prepare func(*matrixCell)

	size     int  // of the cluster, if that is not four
	harmless bool // it makes no usable state unusable
}

var events = []*event{
	{name: "change", run: changeEpoch},
	{name: "force", run: forceAsSurvivor, lacks: lacksForce},
	{name: "missed-force", run: forceWithout, lacks: lacksForce},
	{name: "rollback", run: rollBack, lacks: lacksRollback, prepare: stopLastReplica, size: 6},
	{name: "restart", run: restartGracefully, harmless: true},
	{name: "power", run: cutPower, harmless: true},
	{name: "disconnect", run: disconnectSocket, lacks: lacksSocket, harmless: true},
	{name: "partition", run: partitionBriefly},
	{name: "dead-peer", run: losePeer},
	{name: "older", run: returnOlder, lacks: lacksOtherState},
	{name: "newer", run: returnNewer, lacks: lacksOtherState},
	{name: "foreign", run: returnForeign, lacks: lacksForeignState},
	{name: "empty", run: returnEmpty, lacks: lacksEmptyState},
	{name: "lost-commits", run: loseCommits, lacks: lacksLostCommits},
}

func lacksForce(_ *phase, a Application) string {
	switch {
	case a.Way == app.NoWay:
		return "a forced change needs snapshots or an application-managed transfer"
	case a.volatile():
		return "the replicas that stop for a forced change lose their states, and a transfer needs f+1"
	}
	return ""
}

func lacksRollback(p *phase, a Application) string {
	if a.Way == app.OwnWay && !a.volatile() {
		return "only one application has the state that a rollback keeps, and a transfer needs f+1"
	}
	return lacksForce(p, a)
}

func lacksSocket(_ *phase, a Application) string {
	if !a.separate {
		return "an embedded application has no connection"
	}
	return ""
}

func lacksOtherState(_ *phase, a Application) string { return lacksStoredState(a) }

func lacksForeignState(_ *phase, a Application) string {
	if a.stores && a.Way == app.OwnWay && !a.separate {
		return "an embedded Resumer must compare the cluster's ID itself"
	}
	return lacksStoredState(a)
}

func lacksEmptyState(_ *phase, a Application) string {
	if !a.stores && !a.separate {
		return "an embedded application without a stored state is empty after every restart"
	}
	return ""
}

func lacksLostCommits(p *phase, a Application) string {
	switch {
	case !a.stores || a.Way != app.EnginesWay:
		return "only a Database can lose commits while it is open"
	case p.name != "following" && p.name != "lagging" && p.name != "replaying":
		return "commits are lost between two batches, and the phase has none"
	}
	return ""
}

// whyImpossible returns why a cell of the matrix does not exist; empty if it does.
func whyImpossible(p *phase, e *event, a Application) string {
	if p.lacks != nil && p.lacks(a) != "" {
		return p.lacks(a)
	}
	if e.lacks != nil {
		return e.lacks(p, a)
	}
	return ""
}

// matrixOperation returns the operation named PHASE.EVENT, or nil.
func matrixOperation(name string) *operation {
	for _, p := range phases {
		for _, e := range events {
			if name == p.name+"."+e.name {
				return newMatrixOperation(name, p, e)
			}
		}
	}
	return nil
}

func newMatrixOperation(name string, p *phase, e *event) *operation {
	op := &operation{name: name, targets: m4AndLeader, checkpoints: true, recovery: true, noFollower: true,
		size: e.size, keepsDatabase: p.intact && e.harmless, keepsHistory: p.name != "failed",
		run: func(c *cluster) { (&matrixCell{cluster: c, phase: p, event: e}).run() }}
	if p.name == "lagging" {
		op.queueBytes = laggingQueueBytes
	}
	return op
}

// matrixCell is a running cell of the matrix.
type matrixCell struct {
	*cluster
	phase          *phase
	event          *event
	subject        *machine // whose application is in the phase
	older, foreign disk
}

func (c *matrixCell) run() {
	if c.event.name == "foreign" {
		c.foreign = c.runOtherCluster()
	}
	c.subject = c.members[3]
	c.boot()
	c.older = c.newestDisk()
	c.advance(2)
	c.settle("before the phase")
	if c.event.prepare != nil {
		c.event.prepare(c)
	}
	c.phase.enter(c)
	c.log.Info("SWEEP: the application is " + c.phase.name)
	if s := c.subject.up(); s != nil { // prime.Open may wait for the call that opens the application
		status := s.replica.Status()
		c.log.Info("SWEEP: status", "state", status.State, "application", status.Application, "work", status.Work)
		defer c.must(c.checkPhase(&status)) // last, so that a wrong status does not hide a failed recovery
	}
	c.log.Info("SWEEP: the event " + c.event.name)
	c.event.run(c)
	c.release()
	if c.phase.name == "failed" {
		c.recoverFromFailure()
	}
	c.settle("after the event")
	c.checkStableCheckpoint(c.replicas())
}

func (c *matrixCell) release() {
	c.log.Info("SWEEP: the gate opens")
	c.subject.gate.open()
}

// recoverFromFailure applies the manual's remedy for an application without snapshots that has missed records.
func (c *matrixCell) recoverFromFailure() {
	if c.event.name != "change" {
		c.awaitFailure()
		c.change(c.subject.id)
	}
	c.subject.awaitStatus("the next epoch", func(s *prime.Status) bool {
		return s.Epoch == c.epoch && s.Checkpoints.Stable > 0
	})
	c.subject.stop()
	c.subject.start()
}

// checkStableCheckpoint checks that the replicas compute a new checkpoint, and agree on it.
func (c *cluster) checkStableCheckpoint(replicas []*machine) {
	// A replica skips a checkpoint until it has noticed that its application has missed the one before, in two ticks.
	time.Sleep(3 * time.Second)
	before := c.members[0].up().replica.Status().Ordinal
	c.advance(8)
	for _, m := range replicas {
		m.awaitStatus("a new stable checkpoint", func(s *prime.Status) bool {
			return min(s.Checkpoints.Stable, s.Checkpoints.Last) > before && s.Votes == nil
		})
	}
}

// changeEpoch changes a setting. A replica that orders must continue to do so, although its application waits.
func changeEpoch(c *matrixCell) {
	c.change(c.subject.id)
	c.advance(1)
	if !c.phase.orders || c.subject.up() == nil {
		time.Sleep(2 * time.Second) // the replica learns of the change
		return
	}
	last := c.members[0].up().state().lastOrdinal()
	c.subject.awaitStatus("ordering in the next epoch without the application", func(s *prime.Status) bool {
		return s.Epoch == c.epoch && s.Executed >= last
	})
}

// forceAsSurvivor forces a change with the survivors m1 and m4. The command may refuse that during the phase, but
// must succeed once the phase has ended.
func forceAsSurvivor(c *matrixCell) {
	absent := c.members[1:3]
	c.retry("the last update", func(context.Context) error {
		return errors.Join(c.members[0].whyNotReady(), absent[0].whyNotReady(), absent[1].whyNotReady())
	})
	stopAll(absent...)
	time.Sleep(time.Second)
	timeout := time.AfterFunc(forcePatience, c.release)
	c.prepareForced(manage.Change{From: 1, Absent: []int{2, 3}})
	c.commit()
	time.Sleep(time.Second) // the survivors enter the epoch
	timeout.Stop()
	c.release()
	c.startAbsent(absent...)
}

// forcePatience is how long a forced change is attempted before the phase of a survivor ends.
const forcePatience = 8 * time.Second

// forceWithout forces a change while m4 is cut off, and still in its phase.
func forceWithout(c *matrixCell) {
	const outage = 24 * time.Second // planning and committing each wait ten seconds for m4
	c.retry("the last update", func(context.Context) error {
		return errors.Join(c.members[0].whyNotReady(), c.members[1].whyNotReady())
	})
	back := time.Now().Add(outage)
	c.subject.partition(outage)
	time.AfterFunc(outage, func() {
		if s := c.members[0].up(); s == nil || s.replica.Status().Epoch < c.epoch {
			c.fatalf("the forced change has not taken effect during the outage of %v", outage)
		}
	})
	c.members[2].stop()
	c.prepareForced(manage.Change{From: 1, Absent: []int{3, 4}})
	c.commit()
	c.startAbsent(c.members[2])
	c.advance(1)
	time.Sleep(time.Until(back) + 3*time.Second) // m4 learns of the change
}

func stopLastReplica(c *matrixCell) {
	m := c.members[len(c.members)-1]
	m.stop()
	m.gate.drop(allClasses...)
}

// rollBack forces a change from m6, which has been stopped since before the phase. That discards the records or the
// checkpoint that the application of the survivor m4 is processing.
func rollBack(c *matrixCell) {
	from := c.members[5]
	absent := []*machine{c.members[0], c.members[1], c.members[2], c.members[4]}
	stopAll(absent...)
	from.start()
	var executed uint64
	from.awaitStatus("the survivor's start", func(s *prime.Status) bool { executed = s.Executed; return true })
	time.Sleep(time.Second)
	timeout := time.AfterFunc(forcePatience, c.release)
	c.prepareForcedKeeping(manage.Change{From: from.id, Absent: []int{1, 2, 3, 5}}, executed)
	if len(c.history.branches()) == 1 {
		c.fatalf("the forced change from r%d has discarded no update", from.id)
	}
	c.commit()
	from.gate.open()
	time.Sleep(time.Second) // the survivors enter the epoch
	timeout.Stop()
	c.release()
	c.startAbsent(absent...)
}

// startAbsent starts the replicas that have missed a forced change, one at a time.
func (c *cluster) startAbsent(absent ...*machine) {
	for _, m := range absent {
		m.start()
		m.awaitStatus("the start of an absent replica", func(s *prime.Status) bool { return s.Epoch >= c.epoch })
	}
}

// restartGracefully stops the replica. The call that waits returns during the shutdown, or after it.
func restartGracefully(c *matrixCell) {
	defer time.AfterFunc(3*time.Second, c.release).Stop()
	c.subject.stop()
	c.subject.start()
}

func cutPower(c *matrixCell) {
	c.subject.losePower(c.scenario.random("power"))
	time.Sleep(time.Second) // the next process meets the gate too
}

func disconnectSocket(c *matrixCell) {
	c.subject.separate().disconnect()
	c.advance(1)
	time.Sleep(time.Second)
}

// partitionBriefly cuts the replica off, and lets its application continue meanwhile.
func partitionBriefly(c *matrixCell) {
	c.subject.partition(3 * time.Second)
	c.advance(2)
	c.release()
}

// losePeer keeps m3 down until m4 has recovered, has served an update, and has completed a checkpoint's quorum.
func losePeer(c *matrixCell) {
	peer, live := c.members[2], []*machine{c.members[0], c.members[1], c.subject}
	peer.kill()
	peer.stop()
	defer peer.start()
	time.Sleep(time.Second)
	c.release()
	if c.phase.name == "failed" {
		c.submit() // the replica continues to vote
		return
	}
	c.retry("the recovery beside a dead peer", func(context.Context) error { return c.subject.whyNotReady() })
	c.must(c.submitAt(c.subject))
	c.checkStableCheckpoint(live)
}

// exchangeState ends the application, and starts it with another stored state. An embedded one takes its replica along.
func (c *matrixCell) exchangeState(d disk) {
	if m := c.subject; c.application.separate {
		m.separate().kill() // it restarts after restartDelay
		m.replaceDisk(d)
	} else {
		m.kill()
		m.stop()
		m.replaceDisk(d)
		m.start()
	}
	c.release()
}

func returnNewer(c *matrixCell) {
	c.advance(2)
	c.exchangeState(c.newestDisk())
}

func returnOlder(c *matrixCell) { c.returnBehind(c.older) }

func returnEmpty(c *matrixCell) { c.returnBehind(nil) }

// returnBehind starts the application with a state that lacks acknowledged records. One without any state transfer may
// be refused, and its operator then installs a copy of another replica's state.
func (c *matrixCell) returnBehind(d disk) {
	if c.application.Way != app.NoWay {
		c.exchangeState(d)
		return
	}
	defer c.subject.expectRefusal()()
	c.exchangeState(d)
	c.advance(1)
	c.await("the recovery or its refusal", "the replica neither is ready nor has refused it", func() bool {
		return c.subject.lastRefusal() != nil || c.subject.whyNotReady() == nil
	})
	if err := c.subject.lastRefusal(); err != nil {
		if !errors.Is(err, remote.ErrGone) || !remedy.MatchString(err.Error()) {
			c.fatalf("the application was refused without the reason Gone and a remedy: %v", err)
		}
		c.exchangeState(c.newestDisk())
	}
}

// hasStateRemedy reports whether an error tells the operator what to do with a stored state.
func hasStateRemedy(err error) bool {
	text := err.Error()
	return remedy.MatchString(text) || strings.Contains(text, "aside") || strings.Contains(text, "attach it to") ||
		strings.Contains(text, "restart")
}

// returnForeign starts the application with the state of another cluster, which must be refused and left unchanged.
func returnForeign(c *matrixCell) {
	m := c.subject
	defer m.expectRefusal()()
	c.exchangeState(c.foreign)
	c.advance(1)
	c.await("the refusal", "the foreign state was not refused", func() bool { return m.lastRefusal() != nil })
	if err := m.lastRefusal(); !strings.Contains(err.Error(), "cluster") || !hasStateRemedy(err) {
		c.fatalf("the state of another cluster was refused without the cause and a remedy: %v", err)
	}
	if !reflect.DeepEqual(m.copyDisk(), c.foreign) {
		c.fatalf("the state of another cluster was modified")
	}
	if c.application.Way == app.NoWay {
		c.exchangeState(c.newestDisk())
	} else {
		c.exchangeState(nil)
	}
}

// runOtherCluster uses the cluster for a few updates, and replaces it by a new one. It returns a stored state.
func (c *cluster) runOtherCluster() disk {
	c.boot()
	d := c.newestDisk()
	c.closeClient()
	stopAll(c.members...)
	c.history.entries, c.deliveries.all, c.createdRules = nil, nil, 0
	c.outcomes = outcomecheck.New()
	c.create(c.machines[4:8])
	c.operation.targets = []string{"m8", "m5"}
	return d
}

// loseCommits has a database server crash after the batch that waits, and return to an earlier commit. No call fails.
// The replica may stop with a remedy, but the ledger fails the scenario if it gets the next batch.
func loseCommits(c *matrixCell) {
	m := c.subject
	defer m.expectRefusal()()
	m.appDisk.Store(lostAfterCommit, c.older["database"])
	c.release()
	c.await("the loss", "the batch was not committed", func() bool {
		_, pending := m.appDisk.Load(lostAfterCommit)
		return !pending
	})
	c.advance(1)
	c.retry("the repair of the database", func(context.Context) error { return m.whyNotReady() })
	if err := m.lastRefusal(); err != nil && !hasStateRemedy(err) {
		c.fatalf("the lost commits were reported without a remedy: %v", err)
	}
}

// limitQueues applies operation.queueBytes.
func (o *operation) limitQueues(n *config.Node) {
	if o.queueBytes != 0 {
		n.Queues.DeliverBytes, n.Queues.WatchBytes = o.queueBytes, o.queueBytes
	}
}

// matrixScenarios returns the cells that exist, and the names of the others by reason.
func matrixScenarios(applications []Application) (cells []scenario, impossible map[string][]string) {
	impossible = map[string][]string{}
	for _, p := range phases {
		for _, e := range events {
			for _, a := range applications {
				s := scenario{Operation: p.name + "." + e.name, Application: a.Name, Variant: variantSecure,
					Scope: scopeOne, Fault: noFault}
				if why := whyImpossible(p, e, a); why != "" {
					impossible[why] = append(impossible[why], fmt.Sprint(s.Operation, ",", a.Name))
				} else {
					cells = append(cells, s)
				}
			}
		}
	}
	return cells, impossible
}
