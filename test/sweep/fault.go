package sweep

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Kinds of points besides those of memfs.
const (
	kindCommit = "commit" // a transaction of the application's database
	kindIdle   = "idle"   // the operation has finished
)

const (
	crashDelay = 5 * time.Millisecond   // for which the call before a crash may be pending
	fullTime   = 500 * time.Millisecond // for which a disk is full
	hangTime   = 13 * time.Second       // a replica must report a hung call after ten seconds
	spreadTime = 20 * time.Millisecond  // for which scopeAll waits for the other replicas to reach the same call
	downTime   = 3 * time.Second        // for which scopeDown keeps a replica down, unless the fault lasts longer
)

// applies reports whether a fault is injected at a point. A crash before a read leaves the same files as a crash before
// the next write.
func applies(fault string, p point) bool {
	kind := vfs.Kind(p.Kind)
	switch {
	case fault == damage || p.Damaged != "":
		return fault == damage && p.Damaged != ""
	case fault == kill || fault == power:
		return p.Kind == kindCommit || p.Kind == kindIdle || kind.Mutates()
	case fault == enospc:
		return p.Kind == kindCommit || p.Kind != kindIdle && kind.Allocates()
	}
	return p.Kind != kindIdle
}

func isSync(kind string) bool { return vfs.Kind(kind) == vfs.KindSync }

// inCommit reports whether the current file operation is part of appending records to a write-ahead log.
func inCommit() bool { return slices.Contains(callers(), "file.Log.write") }

// injector injects the scenario's fault at its point. In a scenario without a fault, it lists the points.
type injector struct {
	cluster *cluster
	back    chan struct{} // closed when the replica that is down may start

	mu      sync.Mutex
	armed   bool
	counts  map[point]int
	points  []point
	fired   time.Time         // zero until the point is reached
	hit     map[*machine]bool // machines whose disk has failed
	pending int               // calls that the injector is delaying
	syncs   int               // until a power loss interrupts the recovery; 0 if none does
	damaged damagedByte
}

type damagedByte struct {
	path    string
	offset  int64
	mask    byte
	content string // of the file, with the damage
}

func newInjector(c *cluster) *injector {
	return &injector{cluster: c, back: make(chan struct{}), counts: map[point]int{}, hit: map[*machine]bool{}}
}

// arm starts the part of an operation in which faults occur.
func (in *injector) arm() {
	c := in.cluster
	if c.scenario.Scope == scopeDown {
		m := c.machine(c.operation.down)
		running := m.quit != nil
		m.stop()
		if m.delay = in.back; running {
			m.start()
		}
		go func() {
			time.Sleep(downTime)
			in.disarm()
			close(in.back)
		}()
	}
	c.log.Info("SWEEP: the operation begins")
	in.mu.Lock()
	defer in.mu.Unlock()
	in.armed = true
}

// finish offers the last point, and waits until the fault has ended.
func (in *injector) finish() {
	for _, m := range in.cluster.members {
		_ = in.before(m, kindIdle, ".") // there is no call to fail
	}
	in.disarm()
}

func (in *injector) disarm() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.pending > 0 || time.Since(in.fired) < fullTime {
		in.unlocked(func() { time.Sleep(fullTime / 5) })
	}
	in.armed = false
}

func (in *injector) unlocked(f func()) {
	in.mu.Unlock()
	defer in.mu.Lock()
	f()
}

// delay runs f while the call at the point is pending.
func (in *injector) delay(f func()) {
	in.pending++
	in.unlocked(f)
	in.pending--
}

// hook connects a machine's disk to the injector.
func (m *machine) hook() {
	m.fs.SetHook(func(op memfs.Op) error {
		m.cluster.checkLoss(m, op.To)
		m.checkLogUnused(op.Path)
		if err := m.checkSpace(op); err != nil {
			return err
		}
		return m.cluster.injector.before(m, string(op.Kind), cmp.Or(op.To, op.Path))
	})
}

// before is called before each file operation, and returns the error with which it fails.
func (in *injector) before(m *machine, kind, file string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	s := in.cluster.scenario
	same := func() bool { return kind == s.Point.Kind && m.pattern(file) == s.Point.File && site() == s.Point.Site }
	switch target := m.name == s.Point.Machine; {
	case !in.armed, m.byzantine():
	case s.Fault == noFault:
		in.record(m, kind, file)
	case in.fired.IsZero():
		if target && same() {
			if in.counts[s.Point]++; in.counts[s.Point] == s.Point.Count {
				return in.fire(m, kind, file)
			}
		}
	case !target && (s.Scope != scopeAll || m.id == 0), kind == kindIdle:
	case s.Fault == enospc && time.Since(in.fired) < fullTime:
		if applies(enospc, point{Kind: kind}) {
			return in.fail(m, kind, file)
		}
	case !target:
		if (s.Fault == eio || s.Fault == hang) && !in.hit[m] && (time.Since(in.fired) > spreadTime || same()) {
			return in.fail(m, kind, file)
		}
	case in.syncs > 0 && isSync(kind) && in.pending == 0:
		if in.syncs--; in.syncs == 0 {
			m.log.Info("SWEEP: second fault", "call", kind, "file", file)
			return in.crash(m, power)
		}
	}
	return nil
}

// record lists a point. Each file can be damaged at the first sync at which it exists, and when the cluster is idle.
func (in *injector) record(m *machine, kind, file string) {
	if m.id != 0 && !slices.Contains(in.cluster.operation.targets, m.name) {
		return
	}
	p := point{Machine: m.name, Kind: kind, File: m.pattern(file), Site: site()}
	in.counts[p]++
	p.Count = in.counts[p]
	in.points = append(in.points, p)
	if !isSync(kind) && kind != kindIdle {
		return
	}
	for _, name := range m.fs.Files() {
		seen := point{Machine: m.name, Damaged: name}
		if (in.counts[seen] == 0 || kind == kindIdle) && len(m.content(name)) > 0 {
			in.counts[seen], p.Damaged = 1, m.pattern(name)
			if !slices.Contains(in.points, p) {
				in.points = append(in.points, p)
			}
		}
	}
}

// fire injects the fault at its point.
func (in *injector) fire(m *machine, kind, file string) error {
	s := in.cluster.scenario
	m.log.Info("SWEEP: FAULT "+s.Fault, "call", kind, "file", file, "stack", strings.Join(callers(), " < "))
	if s.Fault == damage {
		repairable := describe(s.Point.Damaged).Repair == datadir.ByReplica || strings.HasPrefix(s.Point.Damaged, "follower/")
		if repairable && s.random("running").IntN(4) == 0 {
			in.damage(m)
			return nil
		}
		m.kill()
		in.damage(m)
		return errKilled
	}
	in.fired = time.Now()
	if rng := s.random("second fault"); s.Fault != hang && rng.IntN(3) == 0 {
		in.syncs = 1 + rng.IntN(1+rng.IntN(30))
	}
	if s.Fault == kill || s.Fault == power {
		return in.crash(m, s.Fault)
	}
	return in.fail(m, kind, file)
}

// crash kills the machines in the scope, or cuts their power. Usually the call is pending for a moment first, so that
// messages that wrongly do not wait for it reach their receivers.
func (in *injector) crash(target *machine, fault string) error {
	s := in.cluster.scenario
	rng := s.random("crash")
	if rng.IntN(4) > 0 {
		in.delay(func() { time.Sleep(crashDelay) })
	}
	if rng.IntN(3) == 0 {
		rng = nil
	}
	for _, m := range in.cluster.machines {
		switch {
		case m != target && (s.Scope != scopeAll || len(m.fs.Files()) == 0), m.byzantine():
		case fault == kill:
			m.kill()
		default:
			m.losePower(rng)
		}
	}
	return errKilled
}

// fail makes one call fail or hang.
func (in *injector) fail(m *machine, kind, file string) error {
	c := in.cluster
	m.log.Info("SWEEP: "+c.scenario.Fault, "call", kind, "file", file)
	m.mu.Lock()
	p := m.process
	m.mu.Unlock()
	if p == nil {
		return errKilled
	}
	in.hit[m] = true
	p.hit.Store(true)
	if c.scenario.Fault != hang && isSync(kind) && inCommit() {
		p.unsynced.Store(&file)
	}
	switch c.scenario.Fault {
	case eio:
		return syscall.EIO
	case enospc:
		return syscall.ENOSPC
	}
	var err error
	in.delay(func() {
		select {
		case <-time.After(hangTime):
		case <-p.killed: // the caller must end before the next process starts
		}
		if s := m.up(); s != nil && s.Process == p && s.replica != nil {
			c.checkHung(s)
		}
		if isClosed(p.killed) {
			err = errKilled
		}
		m.log.Info("SWEEP: the call returns")
	})
	return err
}

// damage flips one bit in one of the files that the point names.
func (in *injector) damage(m *machine) {
	s := in.cluster.scenario
	files := slices.DeleteFunc(m.fs.Files(), func(name string) bool {
		return m.pattern(name) != s.Point.Damaged || len(m.content(name)) == 0
	})
	if len(files) == 0 {
		return
	}
	rng := s.random("damage")
	d := damagedByte{path: files[rng.IntN(len(files))], mask: 1 << rng.IntN(8)}
	content := m.content(d.path)
	for tries := 0; tries == 0 || tries < 1000 && content[d.offset] == 0; tries++ { // most zeros are padding
		d.offset = rng.Int64N(int64(len(content)))
	}
	if fromOperator(d.path) && path.Ext(d.path) == ".toml" {
		d.mask = 0x80 // a different valid setting would be an operator's edit, and not damage
	}
	m.log.Info("SWEEP: damage", "file", d.path, "offset", d.offset, "of", len(content), "mask", d.mask)
	in.cluster.must(m.fs.Flip(d.path, d.offset, d.mask))
	d.content = m.content(d.path)
	in.fired, in.damaged, in.hit[m] = time.Now(), d, true
}

// recovers reports whether a file's remedy is prime recover without flags, which rotates the session key.
func recovers(f datadir.File) bool { return strings.HasSuffix(f.Remedy, "prime recover") }

// repair applies the manual's remedy for the damaged file.
func (in *injector) repair(m *machine) {
	in.mu.Lock()
	defer in.mu.Unlock()
	m.log.Info("SWEEP: the operator repairs the damage")
	switch d, f := in.damaged, describe(m.pattern(in.damaged.path)); {
	case recovers(f):
		m.command = m.forget
	case strings.Contains(f.Remedy, "prime recover --application"):
		m.command = m.recoverApplication
	case strings.HasPrefix(f.Remedy, "remove"):
		m.command = func() error { return errors.Join(vfs.Remove(d.path), fsutil.SyncFolder(m.dir)) }
	default:
		in.cluster.must(m.fs.Flip(d.path, d.offset, d.mask))
	}
	in.damaged, in.hit[m] = damagedByte{}, false
}

// damagedFile returns the path of the machine's damaged file; empty if there is none.
func (in *injector) damagedFile(m *machine) string {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.hit[m] {
		return ""
	}
	return in.damaged.path
}

// extraEpochs returns the number of key rotations that the fault justifies. Only damage loses state.
func (in *injector) extraEpochs() uint32 {
	p := in.cluster.scenario.Point
	if f := describe(p.Damaged); p.Machine != followerName && (f.Repair == datadir.ByReplica || recovers(f)) {
		return 1
	}
	return 0
}

// content returns the bytes of a file without the zeros at its end.
func (m *machine) content(name string) string {
	return strings.TrimRight(string(m.fs.Bytes(name)), "\x00")
}

var numbers = regexp.MustCompile(`[0-9a-f]{8,}|[0-9]+|\*`)

// pattern returns the form of a path that a point has.
func (m *machine) pattern(file string) string {
	file = strings.TrimPrefix(strings.TrimPrefix(file, m.dir), m.root)
	return numbers.ReplaceAllString(path.Clean("./"+file), "N")
}

var (
	plumbing    = regexp.MustCompile(`^(sweep|memfs|vfs)\.`)
	punctuation = strings.NewReplacer("(", "", ")", "", "*", "", "[...]", "")
)

// callers returns the functions of the product that led to the current file operation, innermost first.
func callers() (names []string) {
	var pcs [64]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs[:])])
	for f, more := frames.Next(); more; f, more = frames.Next() {
		if name := path.Base(f.Function); strings.Contains(f.Function, "/primebft/") && !plumbing.MatchString(name) {
			names = append(names, punctuation.Replace(name))
		}
	}
	return names
}

// site returns point.Site for the current file operation.
func site() string {
	names := append(callers(), "sweep")
	i := slices.IndexFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, "fsutil.") && !strings.HasPrefix(name, "health.") &&
			!strings.HasPrefix(strings.ToLower(name), "file.system")
	})
	return fmt.Sprintf("%s@%04x", names[i], uint16(crc32.ChecksumIEEE([]byte(strings.Join(names, " ")))))
}
