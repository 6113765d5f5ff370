package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/lastrun"
	"github.com/primebft/prime/internal/sys/vfs"
)

// fillingDatabase takes a second for an update, and then fails if its disk is full.
type fillingDatabase struct {
	*emptyDatabase
	full bool
}

func (d fillingDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	for i := range batch {
		if !batch[i].Update() {
			continue
		}
		vtime.Elapse(time.Second)
		if d.full {
			return nil, &fs.PathError{Op: "write", Path: "/loop/state.db", Err: syscall.ENOSPC}
		}
	}
	return d.emptyDatabase.Apply(batch, position)
}

// restartLoop is a cluster whose r4 has just failed in an update.
type restartLoop struct {
	t       *testing.T
	db      emptyDatabase // of r4
	running []byte        // its file lastrun.File, as a killed process leaves it
}

const loopFile = "/loop/cluster/r4/" + lastrun.File

// inCluster creates the directories of four replicas.
func inCluster(t *testing.T, test func(*restartLoop)) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	defer vfs.Mount("/loop", memfs.New("/loop"))()
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		testcluster.New(t, testcluster.Options{F: 1, Dir: "/loop/cluster", Configure: testcluster.ReplicasSubmit})
		test(&restartLoop{t: t})
	})
}

func inRestartLoop(t *testing.T, test func(*restartLoop)) {
	inCluster(t, func(l *restartLoop) {
		var peer *Replica
		for id := 1; id <= 3; id++ {
			peer = l.open(id, new(emptyDatabase))
			defer peer.CloseNow()
		}
		r := l.open(4, fillingDatabase{&l.db, true})
		l.must(errors.Join(r.Ready(l.t.Context()), <-submitAndWait(peer)))
		var err error
		l.running, err = vfs.ReadFile(loopFile)
		l.must(err)
		<-r.Done()
		test(l)
	})
}

func (l *restartLoop) must(err error) {
	if l.t.Helper(); err != nil {
		l.t.Fatal(err)
	}
}

func (l *restartLoop) open(id int, db app.Database) *Replica { return l.openWith(id, app.Durable(db)) }

func (l *restartLoop) openWith(id int, a app.Application) *Replica {
	cfg, err := config.Load(fmt.Sprint("/loop/cluster/r", id))
	l.must(err)
	r, err := Open(cfg, a, Options{Log: slog.New(slog.DiscardHandler)})
	l.must(err)
	return r
}

// failAgain restarts r4 with a full disk, and returns its last health before the failure.
func (l *restartLoop) failAgain() (last monitor.Health) {
	l.t.Helper()
	r := l.open(4, fillingDatabase{&l.db, true})
	l.running, _ = vfs.ReadFile(loopFile)
	for ; !chans.Closed(r.Done()); vtime.Elapse(10 * time.Millisecond) {
		s := r.Status()
		if s.Health.Condition == monitor.OK {
			r.CloseNow()
			l.t.Fatalf("r4 is ready, and its application is at ordinal %d of %d", s.Application.Ordinal, s.Executed)
		}
		if s.State == node.StateRunning {
			last = s.Health
		}
	}
	return last
}

// wantRecovery restarts r4 with enough space.
func (l *restartLoop) wantRecovery() {
	l.t.Helper()
	r := l.open(4, fillingDatabase{&l.db, false})
	defer r.CloseNow()
	vtime.Elapse(8 * time.Second)
	run, err := lastrun.Read("/loop/cluster/r4")
	if h := r.Status().Health; h.Condition != monitor.OK || err != nil || run.Failure != nil {
		l.t.Errorf("after the update, r4 is %+v, and has recorded %+v: %v", h, run.Failure, err)
	}
}

func TestRestartLoopStaysUnhealthy(t *testing.T) {
	inRestartLoop(t, func(l *restartLoop) {
		for range 2 {
			h := l.failAgain()
			if h.Condition != monitor.Unhealthy || !h.Live || !strings.Contains(fmt.Sprint(h.Reasons), "/loop is full") {
				l.t.Errorf("r4 is %+v", h)
			}
			l.must(l.open(4, fillingDatabase{&l.db, true}).CloseNow()) // a clean stop resolves nothing
		}
		l.wantRecovery()
	})
}

// A process that is killed in an update, as for lack of memory, records nothing.
func TestKilledLoopIsNotReady(t *testing.T) {
	inRestartLoop(t, func(l *restartLoop) {
		for _, down := range []bool{false, true, true} {
			l.must(vfs.WriteFile(loopFile, l.running, 0o600))
			if h := l.failAgain(); h.Condition.Down() != down {
				l.t.Errorf("r4 is %+v; want it down: %v", h, down)
			}
		}
		l.wantRecovery()
	})
}

// A replica that was killed needs neither an operator nor a new update, however often that happens.
func TestKilledReplicaRecoversInAnIdleCluster(t *testing.T) {
	inRestartLoop(t, func(l *restartLoop) {
		l.wantRecovery()
		for range 3 {
			l.must(vfs.WriteFile(loopFile, l.running, 0o600))
			r := l.open(4, fillingDatabase{&l.db, false})
			l.running, _ = vfs.ReadFile(loopFile)
			l.must(r.CloseNow())
		}
		l.must(vfs.WriteFile(loopFile, l.running, 0o600))
		l.wantRecovery()
	})
}

// failingSender is an app.Transferrer that takes a second for a transfer point, and then returns err.
type failingSender struct {
	app.Func
	err error
}

func (failingSender) Reset(uint32)          {}
func (failingSender) Gap(_, _ app.Position) {}

func (s failingSender) TransferPoint(app.Position, int) error {
	vtime.Elapse(time.Second)
	return s.err
}

// This failure does not stop the replica, so an operator restarts it with a clean stop.
func TestFailedApplicationOutlastsARestart(t *testing.T) {
	inCluster(t, func(l *restartLoop) {
		open := func(id int, err error) *Replica {
			return l.openWith(id, failingSender{func(app.Record) []byte { return nil }, err})
		}
		var peer *Replica
		for id := 1; id <= 3; id++ {
			peer = open(id, nil)
			defer peer.CloseNow()
		}
		for run := range 2 {
			r := open(4, errors.New("a test"))
			if run == 0 {
				l.must(errors.Join(r.Ready(l.t.Context()), peer.Ready(l.t.Context())))
				peer.RequestTransfer()
			}
			for range 1000 {
				vtime.Elapse(10 * time.Millisecond)
				if h := r.Status().Health; run > 0 && h.Condition != monitor.Unhealthy {
					l.t.Errorf("after the restart, r4 is %+v", h)
					break
				}
			}
			if s := r.Status(); !strings.HasPrefix(s.State, node.StateApplicationFailed) {
				l.t.Errorf("in run %d, r4 is %s", run, s.State)
			}
			l.must(r.CloseNow())
		}
		r := open(4, nil)
		defer r.CloseNow()
		vtime.Elapse(20 * time.Second)
		if h := r.Status().Health; h.Condition != monitor.OK {
			l.t.Errorf("with a correct application, r4 is %+v", h)
		}
	})
}

func TestWhenAFailureIsPassed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		failure                     lastrun.Failure
		applied, executed, proposed uint64
		connected                   int
		after                       time.Duration // 0: never
	}{
		"applied":               {lastrun.Failure{Epoch: 2, Ordinal: 7}, 7, 9, 9, 1, time.Second},
		"not applied":           {lastrun.Failure{Epoch: 2, Ordinal: 7}, 6, 9, 9, 4, 0},
		"not ordered again yet": {lastrun.Failure{Epoch: 2, Ordinal: 7}, 6, 6, 7, 2, 0},
		"a wrong ordinal":       {lastrun.Failure{Epoch: 2, Ordinal: 1 << 60}, 6, 6, 6, 4, time.Second + recordedPatience},
		"after a rollback":      {lastrun.Failure{Epoch: 1, Ordinal: 7}, 3, 3, 3, 4, time.Second},
		"a discarded proposal":  {lastrun.Failure{}, 6, 6, 7, 4, time.Second + proposedPatience},
		"on probation":          {lastrun.Failure{Epoch: 2, Probation: 9 * time.Second}, 6, 6, 6, 4, 9 * time.Second},
	} {
		f, start := &lastFailure{Failure: c.failure}, time.Now()
		s := node.Status{State: node.StateRunning, Epoch: 2, Executed: c.executed, Proposed: c.proposed,
			Connected: c.connected, Ages: node.Ages{Quorum: 3}, Application: node.Application{Ordinal: c.applied}}
		var passed time.Duration
		for after := time.Second; after < time.Hour && passed == 0; after += time.Second {
			if f.passedBy(&s, start, start.Add(after)) {
				passed = after
			}
		}
		if passed != c.after {
			t.Errorf("%s: passed after %v, want %v", name, passed, c.after)
		}
	}
}

// A failure that is not tied to a record lets each run pass its ordinal.
func TestProbationAfterRelapse(t *testing.T) {
	t.Parallel()
	f := &lastFailure{Failure: lastrun.Failure{Cause: "a test"}}
	if got := f.nextProbation(4 * time.Second); got != 0 {
		t.Errorf("a run that has not passed the ordinal causes a probation of %v", got)
	}
	f.overcome.Store(true)
	if short, long := f.nextProbation(4*time.Second), f.nextProbation(time.Hour); short != 7*time.Second || long != 0 {
		t.Errorf("the probation is %v after a short run, and %v after a long one", short, long)
	}
}
