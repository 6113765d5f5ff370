package sweep

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/vfs"
)

// patience is the virtual time that the cluster has for one step, including the fault and the recovery.
func (c *cluster) patience() time.Duration {
	if c.scenario.Fault == damage && c.operation.losesState { // it can take a second key rotation
		return membership.RenewalPause + 2*time.Minute
	}
	return 2 * time.Minute
}

// settle waits until all members are ready and have every update. It submits none, because an idle cluster must
// recover too.
func (c *cluster) settle(when string) {
	c.retry("convergence "+when, func(context.Context) error { return c.converged() })
	c.log.Info("SWEEP: converged " + when)
}

func (c *cluster) converged() error {
	var first *prime.Status
	for _, m := range c.members {
		s := m.up()
		if s == nil || s.applicationDown() {
			return m.whyDown()
		}
		if s.replica != nil {
			status := s.replica.Status()
			if first == nil {
				first = &status
			}
			if err := c.checkStatus(&status, first); err != nil {
				return fmt.Errorf("%s %w", m.name, err)
			}
		}
		if has, want := s.state().get(), c.history.executed(); !slices.Equal(has, want) {
			return fmt.Errorf("the application of %s has %d of %d updates", m.name, len(has), len(want))
		}
		if s.state().isFlawed() {
			return fmt.Errorf("the application of %s has a diverged state", m.name)
		}
	}
	return nil
}

// checkStatus returns why a replica does not serve yet, or differs from another.
func (c *cluster) checkStatus(s, other *prime.Status) error {
	switch {
	case len(s.Blacklist) > 0:
		c.fatalf("r%d has proof that correct replicas are faulty: %v", s.Replica, s.Blacklist)
	case !s.Health.Live && s.State == "running":
		c.fatalf("r%d fails /healthz: %v", s.Replica, s.Health.Reasons)
	case s.Epoch > c.epoch+c.injector.extraEpochs()+c.losses:
		c.fatalf("a replica gave up an intact log or key: the cluster is in epoch %d instead of %d", s.Epoch, c.epoch)
	case notReady(s) != "":
		return fmt.Errorf("is not ready: %s", notReady(s))
	case s.Epoch < c.epoch || s.Epoch != other.Epoch:
		return fmt.Errorf("is in epoch %d instead of %d", s.Epoch, max(c.epoch, other.Epoch))
	case s.Epoch > 1 && s.Checkpoints.Stable == 0:
		return errors.New("knows no stable checkpoint, although its epoch began with one")
	case s.Connected < len(c.replicas()):
		return fmt.Errorf("is connected to %d replicas", s.Connected)
	case s.Ordinal != other.Ordinal || s.StreamDigest != other.StreamDigest:
		return fmt.Errorf("has another stream, up to ordinal %d instead of %d", s.Ordinal, other.Ordinal)
	}
	return nil
}

// notReady returns why /readyz fails; empty if it succeeds.
func notReady(s *prime.Status) string {
	if s.Health.Condition == "ok" {
		return ""
	}
	return fmt.Sprint(s.Health.Condition, " ", s.Health.Reasons)
}

func (m *machine) whyDown() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return fmt.Errorf("%s is down or still opening (last error: %v)", m.name, m.exit)
}

// checkService checks that every member recovers, accepts an update at the first attempt, and serves current reads.
func (c *cluster) checkService(when string) {
	c.settle(when)
	for _, m := range c.replicas() {
		c.traffic.Go(func() {
			if err := c.submitAt(m); err != nil {
				c.fatalf("%s is ready %s, but an update fails: %v", m.name, when, err)
			}
		})
	}
	c.submit()
	c.traffic.Wait()
	ctx, cancel := c.context()
	defer cancel()
	want := len(c.history.executed())
	for _, m := range append([]*machine{c.machine(c.operation.targets[0])}, c.followers()...) {
		s := m.up()
		switch {
		case s == nil:
			c.must(m.whyDown())
		case s.replica != nil:
			c.must(s.replica.Barrier(ctx))
		default:
			c.must(s.follower.Barrier(ctx))
		}
		if has := len(s.state().get()); has < want {
			s.Fatalf("stale read %s: %d of %d updates after a barrier", when, has, want)
		}
	}
	c.settle("with new updates " + when)
}

// checkCheckpoints checks that every replica still takes checkpoints and truncates its log after the fault.
func (c *cluster) checkCheckpoints() {
	c.settle("before the next checkpoint")
	before := c.members[0].up().replica.Status().Ordinal
	c.retry("the next checkpoint", func(context.Context) error {
		c.advance(8) // with the retries, about twice the input after which a replica takes a protocol snapshot
		c.settle("at the next checkpoint")
		for _, m := range c.replicas() {
			if s := m.up().replica.Status().Checkpoints; min(s.Stable, s.Last) <= before {
				return fmt.Errorf("%s has none after ordinal %d: %+v", m.name, before, s)
			}
			first := func(path string) bool { return strings.HasSuffix(path, "00000001.log") }
			if c.shortHistory() && slices.ContainsFunc(m.fs.Files(), first) {
				return fmt.Errorf("%s has not truncated its log", m.name)
			}
		}
		return nil
	})
}

// remedy matches an error that tells the operator what to do.
var remedy = regexp.MustCompile(`(?i)[;:.,(]\s*(or )?(restore|write|run|replace|copy|remove|correct|fix|use|save|add) `)

// checkExit checks the error with which a process has ended by itself.
func (c *cluster) checkExit(p *Process, err error) {
	m, text := p.machine, err.Error()
	switch damaged := c.injector.damagedFile(m); {
	case errors.Is(err, prime.ErrRemoved) && m.removed.Load(), m.refused(err):
	case errors.Is(err, prime.ErrGivenUp) && !errors.Is(err, errkind.ErrReset): // of a replica or a follower
		if len(c.history.branches()) == 1 && !c.ordinalsDiscarded.Load() {
			c.fatalf("%s reports a rollback, but there was none: %v", m.name, err)
		}
	case damaged == "" && (!p.hit.Load() || c.scenario.Fault == hang && !p.closing.Load()):
		c.fatalf("%s exited although none of its calls has failed: %v", m.name, err)
	case errors.Is(err, prime.ErrRemoved), errors.Is(err, prime.ErrApplicationDiffers),
		errors.Is(err, follow.ErrDiverged), strings.Contains(text, "runtime error"):
		c.fatalf("%s exited with the wrong cause: %v", m.name, err)
	case m.needsOperator(damaged):
		if !strings.Contains(text, filepath.Base(damaged)) || !remedy.MatchString(text) {
			c.fatalf("%s exited without naming the damaged %s and a remedy: %v", m.name, filepath.Base(damaged), err)
		}
		c.injector.repair(m)
	}
}

// needsOperator reports whether the manual leaves the repair of a file to the operator.
func (m *machine) needsOperator(path string) bool {
	return fromOperator(path) || m.id != 0 && describe(m.pattern(path)).Repair == datadir.ByOperator
}

// describe returns the manual's entry for a replica's file, which is named as in a point.
func describe(file string) datadir.File {
	top, _, _ := strings.Cut(strings.TrimPrefix(file, logMount+"/"), "/")
	f, _ := datadir.Lookup(top)
	return f
}

// fromOperator reports whether a file is configuration or a key, which no process can recreate.
func fromOperator(path string) bool {
	return slices.Contains(keyArchive, filepath.Base(path)) || filepath.Base(path) == followerKeyFile
}

// checkReleased checks that a replica or follower that was closed, or failed to open, has closed its files.
func (c *cluster) checkReleased(p *Process) {
	if p.hit.Load() && c.scenario.Fault == hang {
		return // a shutdown does not wait for a call that hangs
	}
	time.Sleep(2 * crashDelay)
	if open := p.machine.fs.OpenFiles(); len(open) > 0 && !isClosed(p.killed) {
		p.Fatalf("files are still open after the shutdown: %q", open)
	}
}

// checkFiles checks that the directories are valid in the end, and have no leftovers.
func (c *cluster) checkFiles() {
	for _, m := range c.replicas() {
		if c.injector.damagedFile(m) != "" {
			c.checkDamageDetected(m)
			continue
		}
		cfg, err := prime.LoadConfig(m.dir)
		c.must(err)
		c.must(errors.Join(prime.CheckDirectory(cfg)...))
		if cfg.Cluster.Epoch < c.epoch {
			c.fatalf("%s still has the cluster.toml of epoch %d", m.name, cfg.Cluster.Epoch)
		}
		c.checkRules(&cfg.Cluster)
		entries, err := vfs.ReadDir(m.dir)
		c.must(err)
		for _, e := range entries {
			if _, known := datadir.Lookup(e.Name()); !known && !strings.HasSuffix(e.Name(), ".public.toml") {
				c.fatalf("%s is left with %s, which the manual does not list", m.name, e.Name())
			}
		}
		c.retry("the removal of old logs", func(context.Context) error { return m.checkLogs(cfg.Cluster.Epoch) })
	}
}

// checkLogs returns an error if the machine has a segment of the write-ahead log of an earlier epoch.
func (m *machine) checkLogs(epoch uint32) error {
	for _, path := range m.fs.Files() {
		dir := filepath.Base(filepath.Dir(path))
		if epoch > 1 && strings.HasPrefix(dir, logDirectory) && dir != fmt.Sprint(logDirectory, "-", epoch) {
			return fmt.Errorf("%s still exists in epoch %d", path, epoch)
		}
	}
	return nil
}

// checkLogUnused checks that a process appends nothing to a log after a failed sync. The kernel may have dropped the
// unsynced records, and a later sync would not report that.
func (m *machine) checkLogUnused(file string) {
	m.mu.Lock()
	p := m.process
	m.mu.Unlock()
	if p == nil {
		return
	}
	if failed := p.unsynced.Load(); failed != nil && *failed == file && inCommit() {
		p.Fatalf("the replica continues to write %s after a failed sync", file)
	}
}

// checkHung checks a replica whose disk has not responded for a while: it must not be ready, and must be able to stop.
func (c *cluster) checkHung(s *service) {
	limit := time.AfterFunc(time.Second, func() { s.Fatalf("Status does not return while the disk hangs") })
	status := s.replica.Status()
	limit.Stop()
	if notReady(&status) == "" && !isClosed(s.killed) {
		s.Fatalf("the replica is ready although a call has been hanging for %v", hangTime)
	}
	if c.scenario.random("close").IntN(4) == 0 {
		s.machine.log.Info("SWEEP: CloseNow")
		s.closing.Store(true)
		defer time.AfterFunc(15*time.Second, func() { s.Fatalf("CloseNow does not return while the disk hangs") }).Stop()
		_ = s.replica.CloseNow() // it reports the unfinished call
		s.machine.kill()
	}
}

// logStatus logs the state of the machines for a failure report.
func (c *cluster) logStatus() {
	for _, m := range c.machines {
		if s := m.up(); s != nil && s.replica != nil {
			go func() { // it may block
				text, _ := json.Marshal(s.replica.Status())
				m.log.Info("SWEEP: status", "files", m.fs.Files(), "status", strings.ReplaceAll(string(text), `"`, ""))
			}()
		}
	}
	time.Sleep(time.Millisecond)
}
