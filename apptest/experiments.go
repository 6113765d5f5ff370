package apptest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/app"
)

// need is a set of conditions for an experiment.
type need int

const (
	needsQueries need = 1 << iota
	needsSnapshots
	needsDatabase
	needsStorage
	needsBubble
	needsPauses
	needsZone
	needsVersions
	needsViews
)

// round is a kind of input.
type round int

const (
	ordinary round = 1 << iota
	malformed
	long
	large
)

// experiment compares a variation with the reference run.
type experiment struct {
	name  string
	cause Cause // of a difference; empty if the run is the same as the reference run
	needs need
	also  round // rounds besides the ordinary one
	variation
}

const (
	day  = 24 * time.Hour
	year = 365 * day
)

var (
	reference = experiment{name: "deliver the records"}
	repeated  = experiment{name: "repeat the run with a new instance", also: malformed | long}
)

// experiments are ordered so that each has only one explanation once the earlier ones have passed.
var experiments = []experiment{
	repeated,
	{name: "wait for the application's goroutines after each batch", cause: Goroutines, needs: needsPauses,
		variation: variation{pauses: func(int) time.Duration { return 0 }}},
	{name: "set the wall clock 11 years ahead", cause: WallClock, needs: needsBubble, also: malformed,
		variation: variation{clock: 11*year + 47*day + 7*time.Hour + 19*time.Minute + 23456789123}},
	{name: "set the wall clock 19 years back", cause: WallClock, needs: needsBubble,
		variation: variation{clock: -19*year - 101*day - 6*time.Hour - 8*time.Minute - 12345678912}},
	{name: "let a millisecond to a week pass between batches", cause: WallClock, needs: needsPauses,
		variation: variation{pauses: func(i int) time.Duration { return 1234567 << (i % 30) }}},
	{name: "let a year pass between batches", cause: WallClock, needs: needsPauses,
		variation: variation{pauses: func(i int) time.Duration { return (year + 36*day + 1e13) >> (i / 100 * 8) }}},
	{name: "change the local time zone", cause: TimeZone, needs: needsZone,
		variation: variation{zone: time.FixedZone("TEST", 14*3600+47*60)}},
	{name: "use another replica ID and directory", cause: Instance, variation: variation{elsewhere: true}},
	{name: "run a second instance at the same time", cause: SharedState, variation: variation{neighbour: true}},
	{name: "overwrite each batch and payload after the call", cause: RetainedInput, also: malformed,
		variation: variation{overwrite: true}},
	{name: "ask no queries until the end", cause: QueryChangesState, needs: needsQueries, also: malformed,
		variation: variation{noQueries: true}},
	{name: "take no snapshots", cause: SnapshotChangesState, needs: needsSnapshots,
		variation: variation{noSnapshots: true}},
	{name: "pass other positions to Apply", cause: StoredPosition, needs: needsDatabase,
		variation: variation{otherPositions: true}},
	{name: "deliver each ordinal as a batch", cause: BatchBoundaries, also: malformed,
		variation: variation{batches: endOfOrdinal}},
	{name: "deliver each epoch as a batch", cause: BatchBoundaries, also: long,
		variation: variation{batches: endOfEpoch}},
	{name: "pass updates to Query before Deliver", cause: QueryChangesState, needs: needsQueries, also: malformed,
		variation: variation{batches: endOfOrdinal, agree: true}},
	{name: "replace the queries among the updates by no-ops", cause: QueryChangesState, needs: needsQueries,
		variation: variation{batches: endOfOrdinal, dropQueries: true, noSnapshots: true}},
	{name: "begin each application version with a no-op", cause: MigrationSkipped, needs: needsQueries | needsVersions,
		variation: variation{script: (*session).checkMigrations}},
	{name: "query views after later batches", cause: ViewDiffers, needs: needsViews, also: malformed,
		variation: variation{script: (*session).checkViews}},
	{name: "write each snapshot after later batches", cause: SnapshotNotCopied, needs: needsSnapshots,
		variation: variation{late: true}},
	{name: "release snapshots without writing them", cause: SnapshotChangesState, needs: needsSnapshots,
		variation: variation{discard: omitWrite}},
	{name: "fail the first write of each snapshot", cause: SnapshotChangesState, needs: needsSnapshots,
		variation: variation{discard: failFirstByte}},
	{name: "fail the last write of each snapshot", cause: SnapshotChangesState, needs: needsSnapshots,
		variation: variation{discard: failLastByte}},
	{name: "restore each snapshot into a new instance", cause: SnapshotIncomplete, needs: needsSnapshots,
		also: malformed | long | large, variation: variation{restore: intoNew}},
	{name: "restore from a reader that returns short reads", cause: RestoreReads, needs: needsSnapshots,
		variation: variation{restore: shortReads}},
	{name: "restore into an instance that has missed records", cause: RestoreKeepsState, needs: needsSnapshots,
		variation: variation{restore: intoBehind}},
	{name: "restore into an instance that has later records", cause: RestoreKeepsState, needs: needsSnapshots,
		variation: variation{restore: intoAhead}},
	{name: "restore from a reader that fails", cause: IgnoredError, needs: needsSnapshots,
		variation: variation{restore: brokenReader}},
	{name: "restore again after the reader has failed", cause: RestoreKeepsState, needs: needsSnapshots,
		variation: variation{restore: afterFailure}},
	{name: "close and reopen the database", cause: NotStored, needs: needsStorage, also: long | large,
		variation: variation{reopen: afterClose}},
	{name: "reopen the database without closing it", cause: NotStored, needs: needsStorage | needsPauses,
		variation: variation{reopen: afterKill}},
}

// snapshotBudget is about how many bytes of snapshots one run writes, unless a few snapshots are larger.
const snapshotBudget = 4 << 20

// checker runs the experiments for one application.
type checker struct {
	options   Options
	newApp    func(id int, dir string) (app.Application, error)
	root      string
	realClock string // why bubbles are not used, or ""
	noPauses  bool   // a goroutine of the application keeps the clock of a bubble from advancing
	fixedZone string // why the time zone is not changed, or ""

	traits       traits
	has          need
	report       Report
	malformed    map[string]bool // payloads that the checker has made up
	longestPause time.Duration
	abandoned    int // sessions that may still use their directories
	closeHangs   bool
	effort       effort
}

// run runs an input once. The reference is needed by variations that use its snapshots.
func (c *checker) run(in input, v variation, reference *trace) *trace {
	return c.runSession(&session{variation: v, in: in, reference: reference})
}

func (c *checker) runSession(s *session) *trace {
	s.realClock = s.realClock || c.realClock != ""
	s.newApp, s.root, s.closeHangs = c.newApp, filepath.Join(c.root, fmt.Sprint(c.abandoned)), c.closeHangs
	s.trace = &trace{values: map[point]value{}, buffers: map[*byte]*buffer{}, traits: c.traits,
		longestPause: c.longestPause}
	if s.reference != nil {
		s.trace.values = make(map[point]value, len(s.reference.values))
	}
	if s.zone != nil {
		defer func(local *time.Location) { time.Local = local }(time.Local)
		time.Local = s.zone
	}
	t := c.isolate(s)
	c.longestPause = t.longestPause
	c.effort.records += 10 + len(s.in.entries)
	for _, note := range t.notChecked {
		c.skip("%s", note)
	}
	return t
}

func (c *checker) skip(format string, args ...any) {
	note := fmt.Sprintf(format, args...)
	if !slices.Contains(c.report.NotChecked, note) {
		c.report.NotChecked = append(c.report.NotChecked, note)
	}
}

// check runs all rounds, and starts again if a session demands that.
func (c *checker) check() (report Report, err error) {
	defer func() {
		p := recover()
		if _, ok := p.(startOver); ok {
			c.report = Report{}
			report, err = c.check()
		} else if p != nil {
			panic(p)
		}
	}()
	t := c.run(input{}, variation{realClock: true, script: (*session).inspect}, nil)
	switch c.traits = t.traits; {
	case t.fault == nil:
		c.report.Defect = c.rounds()
	case strings.HasPrefix(t.fault.what, "creating"):
		return Report{}, fmt.Errorf("apptest: %s", t.fault.what)
	default:
		c.report.Defect = c.defect(experiment{name: "start an instance"}, t.fault.cause, input{}, t.fault, input{}, t.fault)
	}
	if c.report.Defect != nil {
		c.skip("the remaining experiments: the check stops at the first defect")
	}
	c.noteLimits()
	return c.report, nil
}

// versions returns the application version of each epoch.
func (t traits) versions() []int {
	versions := []int{t.oldest}
	for v := max(t.oldest+1, t.newest-4); v <= t.newest; v++ {
		versions = append(versions, v)
	}
	if len(versions) == 1 {
		return []int{t.oldest, t.oldest}
	}
	return versions
}

// rounds makes the inputs and checks them.
func (c *checker) rounds() *Defect {
	g := newGenerator(c.options, c.traits.versions(), !c.traits.transfers)
	c.traits.callers = g.Clients[:1]
	if c.traits.knowsCaller {
		c.traits.callers, g.callers = g.Clients[:min(len(g.Clients), 2)], g.Clients[:min(len(g.Clients), maxCallers)]
	}
	if len(g.Queries) > maxQueries {
		c.skip("some queries: only the first %d are asked after each batch", maxQueries)
	}
	if c.traits.queries && len(g.Queries) == 0 {
		c.skip("most of Query: Options has no queries, so only updates and malformed payloads were asked")
	}
	updates := g.updates(c.options.Count)
	in := g.stream(updates, g.queries(distinct(updates), 16), 36)

	// The first run is outside a bubble, so that lazily initialized package variables do not belong to one.
	first := c.runSession(&session{variation: variation{realClock: true}, in: in, budget: snapshotBudget})
	if first.fault != nil {
		return c.investigate(experiment{name: reference.name, variation: variation{realClock: true}}, in, first.fault)
	}
	checkpoints := c.plan(first)
	in.thin(checkpoints)
	if d := c.round(ordinary, in, first); d != nil {
		return d
	}

	bad, mixed := g.malformed(updates), []string(nil)
	c.malformed = map[string]bool{}
	for i, payload := range bad {
		if c.malformed[payload] = true; i%3 == 0 {
			mixed = append(mixed, updates[i/3%len(updates)])
		}
		mixed = append(mixed, payload)
	}
	in = g.stream(mixed, g.queries(bad, maxMalformed/2), 3)
	in.thin(checkpoints)
	if d := c.round(malformed, in, nil); d != nil {
		return d
	}

	bad = g.large(distinct(updates))
	for _, payload := range bad {
		c.malformed[payload] = true
	}
	few := updates[:min(len(updates), maxLarge)]
	in = g.stream(slices.Concat(few, bad, few), g.queries(bad, len(bad)), 1)
	if d := c.round(large, in, nil); d != nil {
		return d
	}

	c.malformed = nil
	in = g.stream(g.updates(10*c.options.Count), g.queries(nil, 0), 12)
	in.thin(checkpoints)
	return c.round(long, in, nil)
}

// plan decides from the first run which experiments apply, and returns the number of checkpoints in an input.
func (c *checker) plan(first *trace) int {
	largest := -1
	for at, v := range first.values {
		if at.output == snapshot {
			largest = max(largest, len(v.data))
		}
	}
	if first.traits.snapshots && largest < 0 {
		c.skip("snapshots and Restore: Snapshot always returned app.ErrNoSnapshot, or this version has no snapshots")
	}
	c.has = 0
	for n, met := range map[need]bool{needsQueries: c.traits.queries, needsDatabase: c.traits.database,
		needsSnapshots: largest >= 0, needsBubble: c.realClock == "", needsZone: c.fixedZone == "",
		needsVersions: c.traits.newest > c.traits.oldest, needsViews: c.traits.views,
		needsStorage: c.traits.database || c.traits.resumes, needsPauses: c.realClock == "" && !c.noPauses} {
		if met {
			c.has |= n
		}
	}
	return max(2, snapshotBudget/max(1, largest))
}

// round runs the experiments for one input. first is the first run of all, if it had this input.
func (c *checker) round(kind round, in input, first *trace) *Defect {
	suffix := map[round]string{malformed: ", with malformed payloads", long: ", with a long stream",
		large: ", with the largest payloads"}[kind]
	want := c.run(in, variation{}, nil)
	if want.fault != nil {
		return c.investigate(experiment{name: reference.name + suffix}, in, want.fault)
	}
	for _, e := range experiments {
		if e.needs&^c.has != 0 || kind != ordinary && e.also&kind == 0 {
			continue
		}
		e.name += suffix
		times := 1
		if e.cause == "" && kind == ordinary {
			times = 4
		}
		var f *finding
		for ; f == nil && times > 0; times-- {
			f = compare(want, c.run(in, e.variation, want))
		}
		if f == nil && first != nil && e.cause == Instance { // the clock and the time zone have been ruled out
			if d := c.compareFirst(in, first, want); d != nil {
				return d
			}
		}
		if f == nil {
			c.report.Checked = append(c.report.Checked, e.name)
			continue
		}
		return c.investigate(e, in, f)
	}
	return nil
}

// compareFirst compares the first run of all with the reference run. They differ in two things: the first had the real
// clock, and no instance had received records before it.
func (c *checker) compareFirst(in input, first, want *trace) *Defect {
	f := compare(want, first)
	if f == nil {
		return nil
	}
	e := experiment{name: "use the real clock", cause: WallClock, variation: variation{realClock: true}}
	if c.realClock != "" || compare(want, c.run(in, e.variation, nil)) == nil {
		f = compare(first, want)
		e = experiment{name: repeated.name}
	}
	return c.investigate(e, in, f)
}

// noteLimits adds the properties that could not be checked to the report.
func (c *checker) noteLimits() {
	t := c.traits
	if !t.queries {
		c.skip("queries: the application is no app.Querier or app.CallerQuerier")
	}
	if t.transfers {
		c.skip("Gap and TransferPoint: they need the application's own channels; test them in a cluster")
	} else if !t.snapshots {
		c.skip("snapshots and Restore: the application is no app.Snapshotter")
	}
	if t.database {
		c.skip("a crash inside Apply, and power loss: the checker restarts the database only between calls")
	}
	if t.database && (c.realClock != "" || c.noPauses) {
		c.skip("a restart without Close: the checker cannot tell when the application's goroutines are idle")
	}
	if t.oldest > 0 {
		c.skip("application versions before %d: Version returns an error for them", t.oldest)
	}
	if t.newest-t.oldest > 5 {
		c.skip("application versions %d to %d: only the oldest and the five newest are used", t.oldest+1, t.newest-5)
	}
	switch {
	case c.realClock != "":
		c.skip("the wall clock, and work that continues after a call: %s", c.realClock)
	case c.noPauses:
		c.skip("elapsed time, and work that continues after a call: a goroutine of the application waits for I/O or " +
			"for an event outside the synctest bubble")
	case c.longestPause > 0:
		c.skip("pauses of more than %v between batches: the application's timers make them too slow", c.longestPause)
	}
	if c.fixedZone != "" {
		c.skip("the local time zone: %s", c.fixedZone)
	}
	c.skip("the host name, the environment, the CPU, and package variables that are set once: all instances share " +
		"one process")
}
