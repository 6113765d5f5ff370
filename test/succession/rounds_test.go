package succession

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/sys/vfs"
)

// turnTimeout is the scheduler's --timeout. It is short because idle replicas cost CPU time.
const turnTimeout = 15 * time.Second

// scriptKind selects the script of a turn. All but exampleScript are controls.
type scriptKind int

const (
	exampleScript scriptKind = iota // the steps of examples/rejuvenation/clean-replica
	inPlaceScript                   // prime recover in the old directory
	archiveScript                   // installs the archive's cluster.toml
	hastyScript                     // does not wait until the replica runs
)

// rounds is a cluster under the real scheduler. The scheduler is a coroutine, which pauses after each turn.
type rounds struct {
	*secureYear
	kind   scriptKind
	script func(context.Context, *deployedReplica) error

	schedulerDir string
	scheduler    *rejuvenate.Schedule
	resume       func() (turnResult, bool)
	shutdown     func()

	cleaned  *deployedReplica   // by the last script
	returned []*deployedReplica // in the last turn, and in the extra turns that it needed
	// Directories with the archived copies of epochs/. ownHistories are from the replica whose turn it was.
	histories, ownHistories []string
}

type turnResult struct{ err error }

func newRounds(d *deployment) *rounds {
	r := &rounds{secureYear: &secureYear{deployment: d, begun: time.Now(), rules: d.approved.Rules,
		rng: rand.New(rand.NewPCG(*yearSeed, 0))}, shutdown: func() {}}
	r.script = func(ctx context.Context, s *deployedReplica) error {
		if err := r.rebuild(s); err != nil {
			return err
		}
		r.start(s)
		return awaitRunning(ctx, s)
	}
	r.startScheduler(d.managerWith(d.first).Dir)
	return r
}

// startScheduler is prime rejuvenate --every. It ends the previous scheduler.
func (r *rounds) startScheduler(dir string) {
	r.shutdown()
	log := partyLogger("scheduler")
	fleet, err := rejuvenate.LoadFleet(dir)
	r.must(err)
	fleet.Warn = func(text string) { log.Warn(text) }
	fleet.Script = func(ctx context.Context, replica rejuvenate.Replica) error {
		r.cleaned = r.servers[replica.ID-1]
		return r.script(ctx, r.cleaned)
	}
	memory, err := fleet.Open()
	r.must(err)
	s := &rejuvenate.Schedule{World: fleet, Memory: memory,
		Plan: rejuvenate.Plan{Every: eventPause, Patience: turnTimeout, Pause: time.Millisecond}}
	resume, stop := iter.Pull(func(yield func(turnResult) bool) {
		ctx, cancel := context.WithCancel(r.t.Context())
		defer cancel()
		s.Tell = func(e rejuvenate.Event) {
			log.Info(e.Text)
			if e.Event != rejuvenate.EventReturned {
				return
			}
			r.epoch, r.returned = e.Epoch, append(r.returned, r.servers[e.Replica-1])
			if len(memory.Incomplete) == 0 && memory.Under == nil && !yield(turnResult{}) {
				cancel()
			}
		}
		yield(turnResult{s.Run(ctx)})
	})
	r.schedulerDir, r.scheduler, r.resume = dir, s, resume
	r.shutdown = func() { stop(); _ = memory.Close() }
}

func (r *rounds) close() { r.shutdown() }

// turn runs the scheduler until a turn has succeeded, or until it exits with an error.
func (r *rounds) turn() error {
	r.returned = nil
	result, alive := r.resume()
	if !alive {
		r.t.Fatal("the scheduler has exited")
	}
	return result.err
}

// currentDir has the scheduler's cluster.toml and operators.toml.
func (r *rounds) currentDir() string { return filepath.Join(r.schedulerDir, rejuvenate.Folder) }

// rebuild is the script up to and including prime recover.
func (r *rounds) rebuild(s *deployedReplica) error {
	files := r.cleanFiles(s)
	if r.kind != inPlaceScript { // a machine is not erased if its archive is outdated
		_, err := prime.LoadConfig(r.install(r.newPath("staged"), files))
		if err != nil {
			return err
		}
	}
	s.stop()
	for _, source := range r.servers {
		history := filepath.Dir(r.clusterFile("history", r.first))
		r.install(history+"/epochs", r.read(source.dir+"/epochs"))
		if source == s {
			r.ownHistories = append(r.ownHistories, history)
		} else {
			r.histories = append(r.histories, history)
		}
	}
	if r.kind != inPlaceScript {
		s.database = nil
		r.must(vfs.RemoveAll(walDisk(s)))
		r.install(s.dir, files)
	}
	cfg, err := prime.LoadConfig(s.dir)
	if err != nil {
		return err
	}
	return prime.Forget(cfg, "rejuvenation")
}

// cleanFiles returns the files that the script installs on a reimaged machine.
func (r *rounds) cleanFiles(s *deployedReplica) dirFiles {
	trusted := r.read(r.currentDir())
	if r.kind == archiveScript {
		trusted = s.archive
	}
	return dirFiles{config.KeyFile: s.archive[config.KeyFile], config.NodeFile: s.archive[config.NodeFile],
		config.ClusterFile: trusted[config.ClusterFile], reconfig.OperatorsFile: trusted[reconfig.OperatorsFile],
		config.JoinedFile: nil}
}

// walDisk is a directory on a replica's machine, outside its data directory.
func walDisk(s *deployedReplica) string { return s.dir + "-wal" }

// awaitRunning is the script's last step, which polls prime status on the cleaned machine.
func awaitRunning(ctx context.Context, s *deployedReplica) error {
	err := wait.Poll(ctx, func() error {
		if state := s.Status().State; state != "running" && s.Err() == nil {
			return fmt.Errorf("the replica is %s", state)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.Err()
}
