package epochs

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/sim/simtest"
)

// This file has the cluster and the checks of dispute_test.go and spool_test.go.

var recoverySeeds = flag.Uint64("recovery-seeds", 3, "how many seeds each dispute and long transfer runs")

// recovering is a scripted cluster under load, in which some applications diverge or are slow.
type recovering struct {
	*absence
	t        *testing.T
	records  map[uint64][]app.Record // the updates of each ordinal
	subjects []*subject
}

// subject is a machine whose application the script controls.
type subject struct {
	*machine
	x         *recovering
	directory trustDirectory
	spool     spool
	current   *driver.Application

	blocks         int           // of a checkpoint; each takes 50 ms
	restore, apply time.Duration // of a call
	queueBytes     int           // queues.deliver_bytes; 0: the default
	defect         defect
	during         map[recovery.Phase]func() // each runs once, inside a call of that phase

	restores int
	phases   map[recovery.Phase]int // calls
	outvoted bool                   // the script knows that the replica has seen f+1 equal votes against its own
	computed uint64                 // the last ordinal of a replay that has not matched; 0 if there is none
}

// defect is how an application differs from the others.
type defect uint8

const (
	noDefect       defect = iota
	corruptsOnce          // its next batch corrupts its state
	corruptsReplay        // the same for the next batch from the spool
	otherSnapshots        // its state is right, but its snapshots have other bytes
)

// eachSeed runs a script in clusters of four correct replicas, or of six with a Byzantine one, as the seed decides.
func eachSeed(t *testing.T, suits func(*plan) bool, play func(*recovering)) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed, count := uint64(1), uint64(0); count < *recoverySeeds; seed++ {
		a, _ := newAbsence(Options{Seed: seed}, nil)
		if l := a.plan.first.Limits; l.History > 100 || l.CheckpointOrdinals < 4 || !suits(a.plan) {
			continue
		}
		count++
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if *printEvents {
				a.Trace = t.Output()
			}
			x := &recovering{absence: a, t: t, records: map[uint64][]app.Record{}}
			a.pruned, a.plan.crashOneIn, a.plan.executed = false, math.MaxInt, x.record
			a.plan.pause = 30 * time.Millisecond
			for _, m := range a.machines {
				m.FailOneIn = math.MaxInt
			}
			x.check()
			x.requestCheckpoints()
			x.settle()
			play(x)
			x.finish()
			x.failOnViolation()
			for _, s := range x.subjects {
				x.until("the quorum's state", s.agrees)
			}
		})
	}
}

func anyCluster(*plan) bool     { return true }
func fourReplicas(p *plan) bool { return p.first.K == 0 }

// require ends the test after a violation, or unless a condition holds.
func (x *recovering) require(holds bool, format string, args ...any) {
	x.t.Helper()
	if !holds {
		x.Fatalf(format, args...)
	}
	x.failOnViolation()
}

func (x *recovering) failOnViolation() {
	x.t.Helper()
	if v := x.Violation; v != nil {
		for _, s := range x.subjects {
			x.t.Logf("%s: %+v, %+v", s, s.current.Applier.Plan(), s.spool.status)
		}
		x.t.Fatalf("%s, at %v: %s", x.report.Cluster, v.At, v.What)
	}
}

// until is await, and ends the test after a violation.
func (x *recovering) until(what string, done func() bool) {
	x.t.Helper()
	x.await(what, done)
	x.failOnViolation()
}

// ordinals waits until the cluster has executed so many more.
func (x *recovering) ordinals(count int) {
	end := x.newest.History.Len() + uint64(count)
	x.until("more ordinals", func() bool { return x.newest.History.Len() >= end })
}

// outage stops a machine until its peers have discarded the ordinals that it lacks.
func (x *recovering) outage(s *subject) {
	s.Stop()
	l := &x.newest.Cluster.Limits
	x.ordinals(2*l.History + 3*l.CheckpointOrdinals)
	x.restart(s.machine)
}

func (x *recovering) record(u *wire.Update) {
	at := x.newest.History.Len()
	x.records[at] = append(x.records[at], app.Record{Origin: 1, Client: u.Client, Seq: u.Seq, Payload: u.Payload})
}

// recordsOf returns the records of an ordinal.
func (x *recovering) recordsOf(ordinal uint64) []app.Record {
	records := slices.Clone(x.records[ordinal])
	if records == nil {
		records = make([]app.Record, 1)
	}
	for i := range records {
		r := &records[i]
		r.Epoch = x.newest.History.Entries[ordinal-1].Epoch.Cluster.Epoch
		r.Ordinal, r.Index, r.Total = ordinal, uint32(i+1), uint32(len(records))
	}
	return records
}

// requestCheckpoints does once a second what the loop of a node does for Plan.AskCheckpoint.
func (x *recovering) requestCheckpoints() {
	x.After(time.Second, x.requestCheckpoints)
	for _, m := range x.machines {
		if !m.activeIn(x.newest) || m.Byzantine() {
			continue
		}
		r := m.replica
		if r.App.Applier.Plan().AskCheckpoint && !r.Host.AwaitsVotes() {
			m.submit(wire.Update{Client: m.identity(), Seq: m.nextSeq(), Payload: []byte(host.CheckpointRequest)})
		}
	}
}

// check looks at what clients could get from each subject.
func (x *recovering) check() {
	x.After(10*time.Millisecond, x.check)
	for _, s := range x.subjects {
		if !s.Up() {
			continue
		}
		standing, readable := s.current.Applier.Standing(), s.current.Applier.Plan().Readable
		if s.outvoted && (readable || standing.Answers() || s.showsResult(standing.Ordinal)) {
			x.Fatalf("%s is outvoted, and serves clients", s)
		}
		if s.computed != 0 && (readable || s.showsResult(s.computed)) {
			x.Fatalf("%s serves clients from a replayed state of ordinal %d that has not matched", s, s.computed)
		}
	}
}

// showsResult reports whether a client can get a result of an ordinal, or of one of the few before it.
func (s *subject) showsResult(last uint64) bool {
	for ordinal := last; ordinal > 0 && ordinal+3 > last; ordinal-- {
		for _, r := range s.x.records[ordinal] {
			if got, _ := s.current.Replies.Get(reply.Key{Client: r.Client, Seq: r.Seq}); got.Result != nil {
				return true
			}
		}
	}
	return false
}

// subject restarts a correct machine with an application that the script controls.
func (x *recovering) subject(index int) *subject {
	s := &subject{machine: x.correctMachines()[index], x: x, directory: trustDirectory(x.t.TempDir()),
		phases: map[recovery.Phase]int{}, during: map[recovery.Phase]func(){}}
	s.spool.subject, s.NewApp, x.subjects = s, s.newApp, append(x.subjects, s)
	s.reboot()
	x.until("the subject to start", s.agrees)
	return s
}

func (s *subject) newApp(q config.Queues) *driver.Application {
	if s.queueBytes != 0 {
		q.DeliverBytes, q.WatchBytes = s.queueBytes, s.queueBytes
	}
	a := driver.NewApplication(&subjectApp{subject: s}, q)
	a.Slow, a.Spool, a.Blocks = true, &s.spool, s.blocks
	var err error
	if a.TrustFile, a.Trust, err = recovery.Load(string(s.directory), s.directory); err != nil {
		s.x.Fatalf("%s cannot start: %v", s, err)
	}
	s.current, s.computed = a, 0
	return a
}

func (s *subject) reboot() {
	s.Stop()
	s.x.restart(s.machine)
}

func (s *subject) trust() *recovery.Trust { return s.current.Applier.Trust() }

// agrees reports whether the replica serves clients with the cluster's newest state, and has no dispute.
func (s *subject) agrees() bool {
	h := s.x.newest.History
	return s.activeIn(s.x.newest) && s.current.Applier.Plan().Readable && s.trust().Dispute() == 0 &&
		s.App.Ordinal == h.Len() && h.Contains(s.App.Ordinal, s.App.Chain)
}

// subjectApp is the application of one process of a subject.
type subjectApp struct {
	subject *subject
	state   driver.HashApp
}

// call lets the duration of a call pass, and returns its phase.
func (a *subjectApp) call(d time.Duration) recovery.Phase {
	s := a.subject
	phase := s.current.Applier.Plan().Phase
	if phase != recovery.Following {
		s.x.Logf("%s: a call while %s, at ordinal %d of %d", s, phase, a.state.Ordinal, s.x.newest.History.Len())
	}
	if s.phases[phase]++; d > 0 {
		s.x.advance(kernel.Span(s.x.Rand, d/2, d))
	}
	if action := s.during[phase]; action != nil {
		delete(s.during, phase)
		action()
	}
	return phase
}

func (a *subjectApp) Deliver(batch []app.Record) [][]byte {
	s := a.subject
	replays := a.call(s.apply) == recovery.Replaying
	if s.defect == corruptsOnce || s.defect == corruptsReplay && replays {
		s.defect = noDefect
		a.state.Chain[0]++
	}
	if batch[0].Ordinal != a.state.Ordinal+1 {
		s.x.Fatalf("the application of %s gets ordinal %d after %d", s, batch[0].Ordinal, a.state.Ordinal)
	}
	results := a.state.Deliver(batch)
	if s.App = a.state; replays {
		s.computed = a.state.Ordinal
	} else if s.computed != 0 {
		s.x.Fatalf("%s executes the stream on a replayed state of ordinal %d that has not matched", s, s.computed)
	}
	return results
}

func (a *subjectApp) Snapshot() (app.Snapshot, error) {
	s, state := a.subject, a.state
	if a.call(0) == recovery.Matching && s.x.newest.History.Contains(state.Ordinal, state.Chain) {
		s.computed = 0
	}
	taken, err := state.Snapshot()
	if s.defect != otherSnapshots || err != nil {
		return taken, err
	}
	var b bytes.Buffer
	_, err = taken.WriteTo(&b)
	return app.Bytes(append(b.Bytes(), 0)), err
}

func (a *subjectApp) Restore(from io.Reader) error {
	s := a.subject
	s.restores++
	a.call(s.restore)
	err := a.state.Restore(io.LimitReader(from, int64(len(a.state.Chain)+8)))
	if err == nil {
		_, err = io.Copy(io.Discard, from) // the byte of otherSnapshots
	}
	s.App, s.computed = a.state, 0
	return err
}

// trustDirectory implements recovery.Directory.
type trustDirectory string

func (d trustDirectory) Write(name string, text []byte) error {
	return os.WriteFile(filepath.Join(string(d), name), text, 0o600)
}

func (d trustDirectory) Remove(name string) error {
	if err := os.Remove(filepath.Join(string(d), name)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
