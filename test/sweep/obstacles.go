package sweep

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

// obstacle is a condition of a machine that keeps its replica from carrying out a reconfiguration.
type obstacle struct {
	name     string
	reason   string // in the refusal and in the status
	effect   effect
	possible func(*cluster) bool // nil: always

	snapshot func() (app.Snapshot, error) // replaces the application's
	disk     func(memfs.Op) error         // the result of an operation that needs space
	// setting returns the edit that the obstacle prevents, and prepares the cluster for it. Nil: it prevents any.
	setting func(*swarm) string
	// procedure returns the steps that create and remove the obstacle. Nil: they only set machine.obstacle.
	procedure func(*machine, *obstacle) (cause, remedy func())
}

// effect is what an obstacle does to a replica, besides preventing its vote.
type effect int

const (
	keepsServing effect = iota
	refusesEpoch        // it serves, but it or its application ends in the next epoch
	stopsServing        // its application is missing
	mayExit             // it or its application may fail at any time
)

const (
	writeError    = "unsupported value: NaN"
	writePanic    = "index out of range"
	snapshotError = "the index is locked"
	snapshotDelay = "it is being compacted"
)

var (
	nearlyFull = &obstacle{name: "nearly-full-disk", reason: "is nearly full"}
	oldVersion = &obstacle{name: "old-version", reason: "supports versions up to", effect: refusesEpoch,
		possible: func(c *cluster) bool { return c.operation.versioned }, setting: (*swarm).upgrade,
		procedure: exchangeProgram}
)

var obstacles = []*obstacle{
	{name: "failing-write", reason: writeError, possible: hasSnapshots, snapshot: func() (app.Snapshot, error) {
		return unwritable(func() error { return errors.New(writeError) }), nil
	}},
	{name: "panicking-write", reason: writePanic, possible: hasSnapshots, snapshot: func() (app.Snapshot, error) {
		return unwritable(func() error { panic(writePanic) }), nil
	}},
	{name: "missing-snapshot", reason: snapshotDelay, possible: hasSnapshots, snapshot: func() (app.Snapshot, error) {
		return nil, fmt.Errorf("%w: %s", app.ErrNoSnapshot, snapshotDelay)
	}},
	{name: "failing-snapshot", reason: snapshotError, effect: mayExit, possible: hasSnapshots, procedure: fixProgram,
		snapshot: func() (app.Snapshot, error) { return nil, errors.New(snapshotError) }},
	{name: "quota", reason: "quota", disk: func(op memfs.Op) error {
		if strings.Contains(op.Path, "/checkpoints/") || strings.Contains(op.Path, trialFile) {
			return syscall.EDQUOT
		}
		return nil
	}},
	{name: "full-disk", reason: "no space left", effect: mayExit, disk: func(memfs.Op) error { return syscall.ENOSPC }},
	nearlyFull,
	oldVersion,
	{name: "detached", reason: "not connected", effect: stopsServing, procedure: detach,
		possible: func(c *cluster) bool { return c.application.separate }},
	{name: "small-queue", reason: "queues.watch_bytes", effect: refusesEpoch, procedure: shrinkQueue,
		setting: func(s *swarm) string {
			return fmt.Sprint("limits.update_bytes=", s.current().Limits.UpdateBytes+1024)
		}},
}

func hasSnapshots(c *cluster) bool { return c.application.Way == app.EnginesWay }

// stepsAt returns the procedure of an obstacle for a machine that is ready.
func (o *obstacle) stepsAt(m *machine) (cause, remedy func()) {
	if o.procedure != nil {
		return o.procedure(m, o)
	}
	return func() { m.obstacle.Store(o) }, func() { m.obstacle.Store(nil) }
}

// restartWith restarts a machine, and calls edit while it is stopped.
func (m *machine) restartWith(edit func()) {
	m.stop()
	m.boot(nil)
	edit()
	m.start()
}

// fixProgram is the procedure of a bug whose remedy is a restart with a corrected program.
func fixProgram(m *machine, o *obstacle) (cause, remedy func()) {
	return func() { m.obstacle.Store(o) }, func() { m.restartWith(func() { m.obstacle.Store(nil) }) }
}

// exchangeProgram restarts the application with a program that has the obstacle, and later with one that has not.
func exchangeProgram(m *machine, o *obstacle) (cause, remedy func()) {
	install := func(o *obstacle) {
		if p := m.separate(); p != nil {
			p.kill()
			m.obstacle.Store(o)
		} else {
			m.restartWith(func() { m.obstacle.Store(o) })
		}
	}
	return func() { install(o) }, func() { install(nil) }
}

func detach(m *machine, _ *obstacle) (cause, remedy func()) {
	return func() {
		m.gate.hold(callOpen)
		if p := m.separate(); p != nil {
			p.kill()
		}
	}, m.gate.open
}

// shrinkQueue gives a replica a queue that just holds the largest update of the running epoch.
func shrinkQueue(m *machine, _ *obstacle) (cause, remedy func()) {
	cfg, err := prime.LoadConfig(m.dir)
	m.cluster.must(err)
	small := cfg.Node
	small.Queues.WatchBytes = cfg.Cluster.Limits.UpdateBytes + 512
	install := func(n config.Node) { m.restartWith(func() { m.write(tree{config.NodeFile: n.Encode()}) }) }
	return func() { install(small) }, func() { install(cfg.Node) }
}

// unwritable is a snapshot whose WriteTo fails.
type unwritable func() error

func (u unwritable) WriteTo(io.Writer) (int64, error) { return 0, u() }
func (unwritable) Release()                           {}

// trialFile is the last file that a replica writes in the trial before its vote.
const trialFile = "trial.tmp/file"

// checkSpace returns the error with which the machine's obstacle fails a file operation.
func (m *machine) checkSpace(op memfs.Op) error {
	if o := m.obstacle.Load(); o != nil && o.disk != nil && op.Grows {
		return o.disk(op)
	}
	if tried := m.cluster.tried.Load(); tried != nil && strings.HasSuffix(op.To, trialFile) {
		(*tried)()
	}
	return nil
}

// limitedDisk is a machine's file system, with the free space that its obstacle leaves.
type limitedDisk struct {
	*memfs.FS
	machine *machine
}

// Space implements vfs.FS.
func (d limitedDisk) Space(dir string) (vfs.Capacity, error) {
	c, err := d.FS.Space(dir)
	if d.machine.obstacle.Load() == nearlyFull {
		c.Free = 1 << 20
	}
	return c, err
}

// versions makes an application app.Versioned. All versions behave alike.
type versions struct{ process *Process }

func (v versions) NewestVersion() int {
	m := v.process.machine
	newest := int(m.cluster.version.Load())
	if m.obstacle.Load() == oldVersion {
		newest--
	}
	return newest
}

func (v versions) Version(version int, _ uint64) error {
	if newest := v.NewestVersion(); version > newest && !isClosed(v.process.killed) {
		v.process.Fatalf("the application must act as version %d, but supports only %d", version, newest)
	}
	return nil
}

// withVersions returns an application that is app.Versioned if the operation requires that.
func (p *Process) withVersions(a app.Application) app.Application {
	if _, has := a.(app.Versioned); has || !p.machine.cluster.operation.versioned {
		return a
	}
	switch a := a.(type) {
	case app.Snapshotter:
		return struct {
			app.Snapshotter
			versions
		}{a, versions{p}}
	case app.Resumer:
		return struct {
			app.Resumer
			versions
		}{a, versions{p}}
	case app.Transferrer:
		return struct {
			app.Transferrer
			versions
		}{a, versions{p}}
	}
	return struct {
		app.Application
		versions
	}{a, versions{p}}
}

// upgrade gives all applications the next version, and returns the setting that activates it.
func (s *swarm) upgrade() string {
	next := s.version.Add(1)
	for _, m := range s.members {
		if p := m.separate(); p != nil {
			p.disconnect() // it announces its version when it attaches
		}
	}
	s.settle("after the upgrade")
	return fmt.Sprint("application_version=", next)
}
