package sweep

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/transport"
)

// restartDelay is the pause before a process that has ended is started again.
const restartDelay = 200 * time.Millisecond

var errKilled = errors.New("the process was killed")

// machine is a host with a disk, on which a service manager runs a replica or the follower.
type machine struct {
	cluster   *cluster
	name      string
	id        int // of the replica; 0 for the follower
	ip        string
	root, dir string // of the file system, and the data directory
	fs        *memfs.FS
	host      *memnet.Host
	log       *slog.Logger
	appDisk   sync.Map
	flush     atomic.Pointer[func()] // stores the state of an idle application that does not do so at once
	gate      gate
	obstacle  atomic.Pointer[obstacle] // nil if it has none

	// The operation sets these while the machine is stopped.
	command    func() error    // an operator's command, which is repeated until it succeeds before the next start
	delay      <-chan struct{} // if not nil, delays the start
	quit, done chan struct{}   // of the service manager; nil while it is stopped

	flawedUpdate atomic.Uint64 // leaves the application with another state; 0: none does

	mayLose atomic.Bool // the operation has taken its state
	removed atomic.Bool // from the cluster, or about to be
	serving atomic.Pointer[service]

	mu        sync.Mutex
	process   *Process // nil between two runs
	crashed   bool     // the disk and the network are down
	exit      error    // of the last process that ended by itself
	refusable bool     // see expectRefusal
	refusal   error
}

// service is a process that has opened its replica or follower.
type service struct {
	*Process
	replica  *prime.Replica
	follower *follow.Follower
}

// up returns the machine's service, or nil if it is down or still opening.
func (m *machine) up() *service {
	if s := m.serving.Load(); s != nil && !isClosed(s.killed) {
		return s
	}
	return nil
}

// start starts the service manager, which restarts the process whenever it ends.
func (m *machine) start() {
	m.quit, m.done = make(chan struct{}), make(chan struct{})
	go func() {
		defer close(m.done)
		if m.delay != nil {
			select {
			case <-m.delay:
			case <-m.quit:
				return
			}
		}
		for pause := restartDelay; ; pause += restartDelay {
			m.runProcess()
			select {
			case <-m.quit:
				return
			case <-time.After(pause):
			}
		}
	}()
}

// stop shuts the process down gracefully, and does not restart it.
func (m *machine) stop() {
	if m.quit != nil {
		close(m.quit)
		<-m.done
		m.quit = nil
	}
}

// kill ends the process like kill -9.
func (m *machine) kill() {
	m.crash("kill", func() { m.fs.Kill(); m.host.Kill() })
}

// losePower ends the process, and discards unsynced writes: a random part, or all if rng is nil.
func (m *machine) losePower(rng *rand.Rand) {
	m.crash("power loss", func() {
		if m.fs.Kill(); rng != nil && rng.IntN(2) == 0 {
			m.fs.SyncNames() // as a file system that journals only metadata may
		}
		m.fs.PowerLoss(rng)
		m.host.PowerOff()
	})
}

func (m *machine) crash(how string, cut func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.log.Info("SWEEP: " + how)
	if m.process != nil {
		close(m.process.killed)
	}
	m.process, m.crashed = nil, true
	cut()
}

// boot brings the disk and the network back after a crash, for the given process or for none.
func (m *machine) boot(p *Process) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashed {
		m.fs.Restart()
		m.host.Restart()
	}
	m.process, m.crashed = p, false
}

func (m *machine) newProcess() *Process {
	c := m.cluster
	p := &Process{ID: m.id, Dir: m.dir, Disk: &m.appDisk, Shared: &c.shared, machine: m, killed: make(chan struct{})}
	p.Ledger = &Ledger{process: p, history: &c.history, padding: c.operation.padding}
	return p
}

func (m *machine) runProcess() {
	c, p := m.cluster, m.newProcess()
	m.boot(p)
	m.log.Info("SWEEP: start")
	err := m.run(p)
	m.serving.Store(nil)
	if !isClosed(p.killed) {
		if err != nil {
			m.log.Error("SWEEP: the process failed", "error", err)
			m.mu.Lock()
			m.exit = err
			m.mu.Unlock()
			c.checkExit(p, err)
		}
		c.checkReleased(p)
		m.crash("exit", func() { m.fs.Kill(); m.host.Kill() })
	}
	for _, f := range p.cleanups {
		f()
	}
}

func (m *machine) run(p *Process) error {
	if m.command != nil {
		if err := m.command(); err != nil || isClosed(p.killed) {
			return err
		}
		m.command = nil
	}
	a, err := m.cluster.application.New(p)
	if err != nil {
		return err
	}
	a = p.withVersions(a)
	log := slog.New(untilKilled{replayAlarm{m.log.Handler(), m}, p.killed})
	if m.id == 0 {
		return m.runFollower(p, a, log)
	}
	return m.runReplica(p, a, log)
}

func (m *machine) runReplica(p *Process, a app.Application, log *slog.Logger) error {
	cfg, err := prime.LoadConfig(m.dir)
	if err != nil {
		return err
	}
	signatures := m.cluster.signatures
	r, err := prime.Open(cfg, a, append(m.attackOptions(cfg.Key), prime.WithLogger(log),
		prime.WithWrappedTransport(func(t transport.Transport) (transport.Transport, error) {
			return tap{t, p, signatures}, nil
		}))...)
	if err != nil {
		return err
	}
	s := &service{Process: p, replica: r}
	m.serving.Store(s)
	if m.cluster.operation.recovery {
		go s.watchReadiness()
	}
	select {
	case <-r.Done():
	case <-p.killed:
	case <-m.quit:
		m.serving.Store(nil)
		p.closing.Store(true)
		_ = r.Close() // it reports unfinished updates
	}
	m.serving.Store(nil)
	_ = r.CloseNow()
	return r.Err()
}

func (m *machine) runFollower(p *Process, a app.Application, log *slog.Logger) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	quit := m.quit
	go func() {
		select {
		case <-p.killed:
		case <-quit:
		}
		cancel()
	}()
	cfg, err := follow.Load(m.path(followerClusterFile), m.path(followerKeyFile))
	if err != nil {
		return err
	}
	cfg.Dir, cfg.DataDir, cfg.Strict, cfg.Log = m.dir, m.dir, true, log
	f, err := follow.Open(ctx, cfg, a)
	if err == nil {
		if lost := f.Status().Rollback; lost != nil && !m.cluster.history.discards(lost.Epoch, lost.Ordinal) {
			p.Fatalf("reports a rollback of ordinal %d, but there was none", lost.Ordinal)
		}
		m.serving.Store(&service{Process: p, follower: f})
		select {
		case <-f.Done():
			err = f.Err()
		case <-ctx.Done():
		}
		m.serving.Store(nil)
		_ = f.Close() // its files are only a cache
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// untilKilled omits the errors that a killed process logs while its goroutines end.
type untilKilled struct {
	slog.Handler
	killed <-chan struct{}
}

func (h untilKilled) Enabled(ctx context.Context, level slog.Level) bool {
	return !isClosed(h.killed) && h.Handler.Enabled(ctx, level)
}

func (h untilKilled) WithAttrs(attrs []slog.Attr) slog.Handler {
	return untilKilled{h.Handler.WithAttrs(attrs), h.killed}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
