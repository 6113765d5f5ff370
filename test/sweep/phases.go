package sweep

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/transport"
)

// phase is a row of the recovery matrix: a place in the recovery of an application's state.
type phase struct {
	name string
	// reported lists the values that the status may have as the application's phase.
	reported []string
	// enter brings the application of m4 into the phase, and keeps it there until its gate opens.
	enter func(*matrixCell)
	// lacks returns why a kind of application has no such phase; empty if it has.
	lacks func(Application) string

	intact bool // the application's state is usable, and the records after it are available
	orders bool // the replica takes part in ordering, and depends on no call of its application for that
}

var phases = []*phase{
	{name: "opening", reported: []string{"opening"}, enter: enterOpening, lacks: lacksOpening,
		intact: true, orders: true},
	{name: "skipping", reported: []string{"skipping"}, enter: enterSkipping, lacks: lacksStoredState, intact: true},
	{name: "following", reported: []string{"following"}, enter: enterFollowing, intact: true, orders: true},
	{name: "lagging", reported: []string{"following", "needing"}, enter: enterLagging, orders: true},
	{name: "needing", reported: []string{"needing"}, enter: enterNeeding},
	{name: "installing", reported: []string{"installing"}, enter: enterInstalling},
	{name: "replaying", reported: []string{"replaying"}, enter: enterReplaying, lacks: lacksSpool},
	{name: "matching", reported: []string{"matching"}, enter: enterMatching, lacks: lacksSpool},
	{name: "failed", reported: []string{"failed"}, enter: enterFailed, lacks: lacksFailure},
}

func lacksOpening(a Application) string {
	if !a.separate && !a.stores && a.Way != app.OwnWay {
		return "an embedded application without a stored state has no call that opens it"
	}
	return ""
}

func lacksStoredState(a Application) string {
	if !a.stores {
		return "the application stores no state"
	}
	return ""
}

func lacksSpool(a Application) string {
	if a.Way != app.EnginesWay {
		return "only an application with snapshots replays a spool"
	}
	return ""
}

func lacksFailure(a Application) string {
	if a.Way != app.NoWay || a.separate {
		return "the application can get a state after any gap"
	}
	return ""
}

// checkPhase checks the status of the replica while its gate keeps it in the phase.
func (c *matrixCell) checkPhase(s *prime.Status) error {
	// A record that waits is a backlog only after some seconds, which watchReadiness checks.
	waits := c.phase.name == "following" || c.phase.name == "opening" && c.application.separate
	if notReady(s) == "" && !waits {
		return fmt.Errorf("the status is ok (%s) while the application is %s", s.State, c.phase.name)
	}
	if c.phase.name == "failed" && !strings.HasPrefix(s.State, "application-failed") {
		return fmt.Errorf("the application has missed records and has no snapshots, but the state is %q", s.State)
	}
	if reported := s.Application.Phase; !slices.Contains(c.phase.reported, reported) {
		return fmt.Errorf("the status reports the phase %q, want one of %q", reported, c.phase.reported)
	}
	return nil
}

// awaitGate waits until the machine has reached its gate.
func (c *matrixCell) awaitGate() {
	c.await("the phase "+c.phase.name, "the gate was not reached", c.subject.gate.reached)
}

func (c *cluster) await(what, otherwise string, holds func() bool) {
	c.retry(what, func(context.Context) error {
		if !holds() {
			return errors.New(otherwise)
		}
		return nil
	})
}

// awaitStatus waits until the status of the machine's replica meets a condition.
func (m *machine) awaitStatus(what string, holds func(*prime.Status) bool) {
	m.cluster.retry(what, func(context.Context) error {
		s := m.up()
		if s == nil {
			return m.whyDown()
		}
		if status := s.replica.Status(); !holds(&status) {
			return fmt.Errorf("%s is %q in epoch %d, at ordinal %d", m.name, status.State, status.Epoch,
				status.Executed)
		}
		return nil
	})
}

func enterOpening(c *matrixCell) {
	c.subject.stop()
	c.advance(1)
	c.subject.gate.hold(callOpen)
	c.subject.start()
	c.awaitGate()
}

// enterSkipping gives the replica a state that is ahead of its log, and keeps it from catching up.
func enterSkipping(c *matrixCell) {
	c.subject.stop()
	c.subject.gate.drop(allClasses...)
	c.advance(2)
	c.subject.replaceDisk(c.newestDisk())
	c.subject.start()
	time.Sleep(time.Second) // the application is opened
	c.subject.awaitStatus("the phase skipping", func(s *prime.Status) bool {
		return s.Executed < c.subject.up().state().lastOrdinal()
	})
}

func enterFollowing(c *matrixCell) {
	c.subject.gate.hold(callApply)
	c.advance(1)
	c.awaitGate()
}

// The replicas of the phase lagging queue at most four times laggingQueueBytes for their applications.
const (
	laggingQueueBytes  = 1 << 20
	laggingUpdateBytes = 60_000
)

// enterLagging delays one batch until the replica has discarded the records that follow it.
func enterLagging(c *matrixCell) {
	enterFollowing(c)
	c.connect()
	for range 20 {
		for range 4 {
			c.traffic.Go(func() { c.submitUpdate(sized(laggingUpdateBytes, entryBytes)) })
		}
		c.traffic.Wait()
	}
	c.subject.awaitStatus("the overflow", func(s *prime.Status) bool { return s.Application.MissedFrom != 0 })
}

// beyondHistory is a number of ordinals after which the replicas no longer hold the first of them.
const beyondHistory = 34

// missRecords keeps the replica stopped until only a checkpoint can bring it back. For an application without
// snapshots, only the first checkpoint of an epoch has all records.
func (c *matrixCell) missRecords() {
	c.subject.stop()
	if c.application.Way == app.NoWay {
		c.advance(2)
		c.change(c.subject.id)
		c.advance(1)
		return
	}
	c.outrun()
}

// outrun orders more ordinals than the replicas keep for a peer.
func (c *matrixCell) outrun() {
	c.advance(beyondHistory)
	time.Sleep(1500 * time.Millisecond) // the peers discard the messages that they have queued
}

func enterNeeding(c *matrixCell) {
	c.missRecords()
	if c.application.Way == app.OwnWay {
		c.subject.gate.isolate()
	} else {
		c.subject.gate.drop(transport.Bulk)
	}
	c.subject.start()
	c.awaitGate()
	time.Sleep(100 * time.Millisecond) // a failed TransferPoint returns
}

func enterInstalling(c *matrixCell) {
	m, last := c.subject, c.subject.up().state().lastOrdinal()
	c.missRecords()
	if c.application.Way == app.NoWay {
		m.gate.holdAfter(callApply, last) // only the checkpoint has later records
	} else {
		m.gate.hold(callInstall)
	}
	m.start()
	c.awaitGate()
}

// enterReplaying lets the peers' history pass during a Restore. The spool does not use the peers' transport.
func enterReplaying(c *matrixCell) {
	m := c.subject
	enterInstalling(c)
	m.gate.drop(allClasses...)
	time.Sleep(3 * time.Second) // a transfer that takes two seconds starts a spool
	c.outrun()
	executed := m.up().replica.Status().Executed
	m.gate.drop()
	time.Sleep(3 * time.Second) // the replica learns that it needs a later checkpoint
	m.gate.holdAfter(callApply, executed)
	c.awaitGate()
	if m.up().replica.Status().Executed > executed {
		c.fatalf("the phase replaying was not reached: the replica has fetched a later checkpoint instead")
	}
}

func enterMatching(c *matrixCell) {
	enterReplaying(c)
	c.subject.gate.hold(callSnapshot)
	c.awaitGate()
	if s := c.subject.up(); s.state().lastOrdinal() <= s.replica.Status().Executed {
		c.fatalf("the phase matching was not reached: the replica has executed the records of the snapshot itself")
	}
}

func enterFailed(c *matrixCell) {
	c.subject.stop()
	c.outrun()
	c.subject.start()
	c.awaitFailure()
}

func (c *matrixCell) awaitFailure() {
	c.subject.awaitStatus("the state application-failed", func(s *prime.Status) bool {
		return strings.HasPrefix(s.State, "application-failed") && s.Health.Condition == prime.HealthUnhealthy
	})
}

// disk is a copy of an application's durable storage.
type disk map[any]any

func (m *machine) copyDisk() disk { return maps.Collect(m.appDisk.Range) }

func (m *machine) replaceDisk(d disk) {
	m.appDisk.Clear()
	for key, value := range d {
		m.appDisk.Store(key, value)
	}
}

// newestDisk returns the storage of m1's application with all updates.
func (c *cluster) newestDisk() disk {
	m := c.members[0]
	c.retry("the newest state", func(context.Context) error { return m.whyNotReady() })
	return m.flushedDisk()
}

// flushedDisk is copyDisk after an idle application has stored its state.
func (m *machine) flushedDisk() disk {
	if flush := m.flush.Load(); flush != nil {
		(*flush)()
	}
	return m.copyDisk()
}
