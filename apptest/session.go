package apptest

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/app"
)

// variation says how a run differs from the reference run, which is the zero value.
type variation struct {
	realClock bool
	clock     time.Duration           // offset of the wall clock
	pauses    func(int) time.Duration // time that passes after each batch
	zone      *time.Location

	batches   boundary // where batches end, if not at endOfBatch
	overwrite bool     // batches and payloads are overwritten after each call
	elsewhere bool     // another replica ID and directory
	neighbour bool     // a second instance is a few batches ahead

	noQueries   bool // except at the end
	agree       bool // compare Query with Deliver
	dropQueries bool // replace the updates that are queries by no-ops

	noSnapshots bool
	late        bool // write each snapshot at the next checkpoint
	discard     discardMode
	restore     restoreMode
	retell      bool // repeat the call of Version at each checkpoint

	otherPositions bool
	reopen         reopenMode

	countGoroutines bool
	script          func(*session) // replaces the delivery of the input
}

// session is one run of an input. It reports a failure by panicking with a *finding.
type session struct {
	variation
	*monitor
	newApp     func(id int, dir string) (app.Application, error)
	root       string
	closeHangs bool
	in         input
	reference  *trace
	trace      *trace

	instances []*instance // all that are open
	asking    string      // payload of the last query
	records   int         // position of the current call in the input
	pending   *pendingSnapshot
	stalls    int // late snapshots that had to be written early
	written   int // bytes of snapshots
	budget    int // if not 0, only the last snapshot is taken once written exceeds this
}

// instance is an open application.
type instance struct {
	app.Application
	db      app.Database // nil unless the application is app.Durable
	id      int
	dir     string
	version int // the version that it was last told; -1 if it must be told again
}

// traits are the optional features of an application.
type traits struct {
	queries, snapshots, transfers, resumes, database bool
	oldest, newest                                   int // application versions
	since                                            int // first version with snapshots

	views       bool       // it is an app.Viewer that offers views
	knowsCaller bool       // it is an app.CallerQuerier
	callers     [][32]byte // for whom the queries are asked after each batch
}

// begin tells the watchdog that a call begins.
func (s *session) begin(name string) {
	if s.abandoned.Load() && name != cleaning {
		panic(&finding{cause: Hang})
	}
	s.activity.Store(&activity{name, s.records})
}

// fail ends the run.
func (s *session) fail(cause Cause, format string, args ...any) {
	name := s.activity.Load().name
	panic(&finding{cause: cause, at: point{records: s.records}, what: fmt.Sprintf(format, args...),
		inBatch: name == delivering})
}

// call makes a call that must not return an error.
func (s *session) call(name string, f func() error) {
	s.begin(name)
	if err := f(); err != nil {
		s.fail(Failure, "%s failed: %v", name, err)
	}
}

func (s *session) skip(note string) { s.trace.notChecked = append(s.trace.notChecked, note) }

// main is the goroutine of the session.
func (s *session) main() {
	returned := false
	defer close(s.finished)
	defer func() {
		if p := recover(); !returned {
			during := *s.activity.Load()
			if during.name == querying {
				during.name += " of " + quote([]byte(s.asking), 0)
			}
			s.trace.fault = findingOf(p, during)
		}
		s.result <- s.trace
		s.cleanUp()
	}()
	if !s.realClock {
		time.Sleep(time.Until(streamStart.Add(s.clock)))
	}
	if s.script != nil {
		s.script(s)
	} else {
		s.play()
	}
	for len(s.instances) > 0 {
		s.discardInstance(s.instances[0])
	}
	returned = true
}

// findingOf converts a recovered value. It must be called by the deferred function, to see the stack of the panic.
func findingOf(p any, during activity) *finding {
	if f, ok := p.(*finding); ok {
		return f
	}
	f := &finding{cause: Panic, at: point{records: during.records}, inBatch: during.name == delivering,
		what: fmt.Sprintf("%s panicked: %v", during.name, p)}
	if p == nil {
		f.cause, f.what = Failure, during.name+" ended its goroutine, for example with t.Fatal"
	}
	callers := make([]uintptr, 32)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	for more := true; more; {
		var frame runtime.Frame
		if frame, more = frames.Next(); strings.Contains(frame.Function, "/prime/apptest.") {
			if f.stack != "" {
				break
			}
		} else if !strings.HasPrefix(frame.Function, "runtime.") {
			f.stack += fmt.Sprintf("%s\n\t%s:%d\n", frame.Function, frame.File, frame.Line)
		}
	}
	return f
}

// cleanUp closes the instances that a failure has left open. They may be in any state.
func (s *session) cleanUp() {
	if s.begin(cleaning); s.trace.fault == nil {
		return
	}
	if s.pending != nil {
		s.pending.cancel()
	}
	for _, a := range s.instances {
		func() {
			defer func() { _ = recover() }()
			if closer := a.closer(); closer != nil && !s.closeHangs {
				_ = closer.Close()
			}
		}()
	}
	_ = os.RemoveAll(s.root) // if this fails, so does the next run
}

func (a *instance) closer() io.Closer {
	if closer, ok := a.db.(io.Closer); ok {
		return closer
	}
	closer, _ := a.Application.(io.Closer)
	return closer
}

// open creates an instance in the directory of a replica, as that is.
func (s *session) open(id int) *instance {
	a := &instance{id: id, dir: filepath.Join(s.root, fmt.Sprint("r", id)), version: -1}
	s.call("creating the directory", func() error { return os.MkdirAll(a.dir, 0o700) })
	s.call(creating, func() (err error) {
		a.Application, err = s.newApp(id, a.dir)
		return err
	})
	if a.Application == nil {
		s.fail(Failure, "%s returned nil", creating)
	}
	a.db = app.DatabaseOf(a.Application)
	s.instances = append(s.instances, a)
	return a
}

// create returns an instance in its initial state.
func (s *session) create(id int) *instance {
	return s.initialize(s.open(id))
}

func (s *session) initialize(a *instance) *instance {
	if a.db != nil {
		s.clear(a)
	} else if app.WayOf(a.Application) == app.OwnWay {
		s.begin("Reset")
		a.Application.(app.Transferrer).Reset(1)
	}
	return a
}

func (s *session) close(a *instance) {
	s.instances = slices.DeleteFunc(s.instances, func(b *instance) bool { return a == b })
	if closer := a.closer(); closer != nil {
		s.begin("Close")
		_ = closer.Close() // no replica depends on the outcome
	}
}

func (s *session) discardInstance(a *instance) {
	s.close(a)
	s.call("emptying the directory", func() error { return empty(a.dir) })
}

// empty removes the content of a directory. That is much faster than creating a new directory for each instance.
func empty(dir string) error {
	entries, _ := os.ReadDir(dir) // the application may have removed it
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// inspect is the script that finds the application's traits.
func (s *session) inspect() {
	a, t := s.open(1), &s.trace.traits
	_, t.queries = a.Application.(app.Querier)
	_, t.knowsCaller = a.Application.(app.CallerQuerier)
	t.queries = t.queries || t.knowsCaller
	t.views = t.queries && a.viewer() != nil
	_, t.snapshots = a.Application.(app.Snapshotter)
	way := app.WayOf(a.Application)
	t.snapshots, t.transfers, t.database = t.snapshots && way == app.EnginesWay, way == app.OwnWay, a.db != nil
	_, t.resumes = a.Application.(app.Resumer)
	t.resumes = t.resumes && t.transfers
	if late, ok := a.Application.(app.LateSnapshotter); ok {
		t.since = late.SnapshotsSince()
	}
	if v, ok := s.initialize(a).Application.(app.Versioned); ok {
		s.begin("Version")
		t.newest = max(0, v.NewestVersion())
		for t.oldest < min(t.newest, 1000) && v.Version(t.oldest, 1) != nil { // a binary may drop old versions
			t.oldest++
		}
	}
}

// versionAt returns the application version of the state after n records.
func (s *session) versionAt(n int) int {
	if n == 0 {
		return s.in.version
	}
	return s.in.entries[n-1].version
}

// tell sets the version of an instance that has n records, unless it has that version.
func (s *session) tell(a *instance, version, n int) {
	v, ok := a.Application.(app.Versioned)
	if !ok || a.version == version {
		return
	}
	from := uint64(1)
	if n > 0 {
		from += s.in.entries[n-1].Ordinal
	}
	s.call("Version", func() error { return v.Version(version, from) })
	a.version = version
}

// play delivers the input, and records all outputs.
func (s *session) play() {
	id, size := 1, endOfBatch
	if s.elsewhere {
		id = 3
	}
	if s.batches != endOfRecord {
		size = s.batches
	}
	a, total := s.create(id), len(s.in.entries)
	var neighbour *instance
	if s.neighbour {
		neighbour = s.create(2)
	}
	for n, ahead, count := 0, 0, 0; ; count++ {
		for s.neighbour && ahead < total && (ahead <= n || ahead == s.in.next(n, size)) {
			ahead, _ = s.deliver(neighbour, ahead, s.in.next(ahead, size))
		}
		a = s.stop(a, n)
		if n == total {
			break
		}
		if end, ok := s.missed(n); ok {
			n = end
			continue
		}
		n = s.step(a, n, s.in.next(n, size))
		if s.pauses != nil {
			s.pause(s.pauses(count))
		}
	}
	s.finishSnapshot()
}

// step delivers the records from i to j, records their results, and returns j.
func (s *session) step(a *instance, i, j int) int {
	asked := s.ask(a, i, j)
	if !asked.refused && s.dropQueries {
		r := s.in.entries[i]
		s.apply(a, j, []app.Record{{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: 1, Total: 1, Time: r.Time, Rules: r.Rules}})
		return j
	}
	_, results := s.deliver(a, i, j)
	if s.agree && !asked.refused && !asked.equal(results[0]) {
		s.fail(QueryDisagrees, "Deliver returned %s, but Query %s", results[0].quote(0), asked.quote(0))
	}
	for k, v := range results {
		if s.in.entries[i+k].Update() {
			s.trace.add(point{records: i + k + 1}, v)
		}
	}
	return j
}

// ask passes the batch from i to j to Query, if the experiment needs that and the batch is a single update. The time
// must be that of the previous update, so that nothing in the state expires between the two calls.
func (s *session) ask(a *instance, i, j int) value {
	if (s.agree || s.dropQueries) && i > 0 && j == i+1 {
		if before, e := s.in.entries[i-1], s.in.entries[i]; before.Update() && e.Update() && before.Time == e.Time {
			s.tell(a, e.version, i)
			return s.query(a, e.Client, string(e.Payload))
		}
	}
	return value{refused: true}
}

// deliver delivers the records from i to j, and returns j and the results.
func (s *session) deliver(a *instance, i, j int) (int, []value) {
	s.tell(a, s.in.entries[i].version, i)
	return j, s.apply(a, j, s.in.records(i, j))
}

// apply delivers a batch that ends after n records.
func (s *session) apply(a *instance, n int, batch []app.Record) []value {
	original := slices.Clone(batch) // the application may modify the batch
	var results [][]byte
	s.records = n
	before := s.goroutinesCreated()
	s.call(delivering, func() (err error) {
		if a.db != nil {
			results, err = a.db.Apply(batch, s.position(n))
		} else {
			results = a.Deliver(batch)
		}
		return err
	})
	s.trace.goroutines = s.trace.goroutines || s.goroutinesCreated() > before
	if len(results) != len(original) {
		s.fail(ResultCount, "Deliver returned %d results for %d records", len(results), len(original))
	}
	for k, result := range results {
		if _, queries := a.Application.(app.Querier); queries && string(result) == app.QueryFailed {
			s.query(a, original[k].Client, string(original[k].Payload)) // repeats the panic that Map has recovered
		}
	}
	values := s.trace.copyResults(results)
	if s.overwrite {
		for k, r := range original {
			scramble(r.Payload)
			batch[k] = app.Record{Ordinal: ^r.Ordinal, Origin: 1, Client: [32]byte{1}, Payload: []byte("overwritten")}
		}
	}
	if a.db != nil {
		s.checkPosition(a, s.position(n), "after Apply")
	}
	return values
}

// scramble changes every byte, and keeps ASCII text readable.
func scramble(b []byte) {
	for i := range b {
		if b[i] == '#' {
			b[i] = '?'
		} else {
			b[i] = '#'
		}
	}
}

// goroutinesCreated counts the goroutines that the process has created, if the variation needs that.
func (s *session) goroutinesCreated() uint64 {
	if !s.countGoroutines {
		return 0
	}
	sample := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// stop does the work between two batches, after n records. It returns the instance that continues.
func (s *session) stop(a *instance, n int) *instance {
	s.records = n
	at, last := s.in.boundaryAt(n), n == len(s.in.entries)
	if at < endOfBatch {
		return a
	}
	if at >= checkpoint {
		a = s.restart(s.restoreAt(a, n), n)
		if s.retell {
			a.version = -1
		}
	}
	s.tell(a, s.versionAt(n), n)
	t := s.trace.traits
	affordable := s.budget == 0 || s.written < s.budget || last
	if at >= checkpoint && t.snapshots && s.versionAt(n) >= t.since && !s.noSnapshots && affordable {
		s.snapshot(a, n)
	}
	if t.queries && (!s.noQueries || last) && (n > 0 || s.in.version == 0) { // a later version first gets a record
		answers := s.answers(a, n)
		for _, at := range answers.order {
			s.trace.add(at, answers.values[at])
		}
	}
	return a
}
