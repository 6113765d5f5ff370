package apptest

import (
	"fmt"
	"strings"
	"time"

	"github.com/primebft/prime/app"
)

// Report is the result of [Run].
type Report struct {
	Defect     *Defect  // the first defect, or nil
	Checked    []string // the experiments that passed
	NotChecked []string // the properties that were not checked, each with the reason
	Seed       uint64   // Options.Seed
	Command    string   // the go test command that repeats the check; empty outside a test
}

// Defect describes a violation of the contract in package app. The wording of its texts may change.
type Defect struct {
	Cause      Cause      // the likely cause
	Experiment string     // the experiment that showed the defect
	Record     app.Record // the first record at or after which the defect showed; zero if before the first record
	What       string     // the difference or failure there
	Advice     string     // how to fix a defect with this cause
	Stack      string     // the application's calls, if it panicked

	Input   [][]app.Record // a shrunk input that still shows the defect, batch by batch
	Queries []string       // the queries that the shrunk input needs
	Shrunk  string         // the difference or failure with the shrunk input
}

// Cause is the kind of a defect. Most causes follow from the experiment. The first five all make identical runs differ,
// so the checker infers them from the values that it sees.
type Cause string

// The causes.
const (
	Random      Cause = "random numbers"
	MapOrder    Cause = "map iteration order"
	Goroutines  Cause = "goroutine scheduling"
	SharedState Cause = "state shared between instances"
	Instance    Cause = "dependence on the instance"

	WallClock       Cause = "wall clock"
	TimeZone        Cause = "local time zone"
	BatchBoundaries Cause = "dependence on batch boundaries"
	RetainedInput   Cause = "retained payload or batch"
	ResultBuffer    Cause = "results of one batch share memory"
	ResultCount     Cause = "wrong number of results"

	NoOp             Cause = "record without an update mishandled"
	MalformedPayload Cause = "malformed payload not rejected"
	Panic            Cause = "panic"
	Failure          Cause = "error returned"
	Hang             Cause = "call does not return"

	QueryChangesState Cause = "query changes the state"
	QueryDisagrees    Cause = "Query disagrees with Deliver"
	MigrationSkipped  Cause = "no-op does not start the migration"
	ViewDiffers       Cause = "view differs from the state that it captured"

	SnapshotIncomplete   Cause = "state missing from the snapshot"
	SnapshotNotCopied    Cause = "snapshot not copied"
	SnapshotChangesState Cause = "taking a snapshot changes the state"
	RestoreKeepsState    Cause = "Restore keeps old state"
	RestoreReads         Cause = "Restore does not read the whole snapshot"
	IgnoredError         Cause = "I/O error ignored"
	PageChanged          Cause = "page changed or reused"
	VersionRepeated      Cause = "repeated call of Version changes the state"

	StoredPosition Cause = "wrong stored position"
	NotStored      Cause = "state missing from the database"
)

var advice = map[Cause]string{
	Random: "Derive random values from the record, for example from a hash of its position. A hash or a choice " +
		"that depends on map order, or on a package-level variable, looks the same to the checker.",
	MapOrder: "Sort a map's keys before you iterate, as in slices.Sorted(maps.Keys(m)). A random shuffle or choice " +
		"can look the same to the checker.",
	Goroutines:  "Finish all work before Deliver returns, and combine the results of goroutines in a fixed order.",
	SharedState: "Keep all state in the instance and its directory, not in variables or files that instances share.",
	Instance: "Keep the replica's ID, its directory, memory addresses and instance numbers out of results and " +
		"snapshots.",
	WallClock:       "Use Record.Time instead of time.Now, time.Since and timers.",
	TimeZone:        "Call UTC on the value of time.Unix before you format it or read its date.",
	BatchBoundaries: "Replicas divide the stream into different batches. Do per record what you now do per batch.",
	RetainedInput:   "The batch and all payloads are valid only during the call. Copy the parts that you keep.",
	ResultBuffer:    "Results are copied only when Deliver returns. Do not overwrite one for a later record.",
	ResultCount:     "Return one result for each record, in order. nil is a valid result.",
	NoOp: "No-ops and transfer points have no payload and no client. Test Record.Update, and return a nil " +
		"result for them.",
	MalformedPayload: "Any client can send any bytes. Validate the payload, and return the error as a result, or " +
		"ok = false from Query.",
	Panic:   "A panic outside Query stops the replica. Validate the input, and return the error as a result.",
	Failure: "An error marks the application as failed. Return one only for a fault of the machine.",
	Hang:    "Look for a deadlock or an endless loop. If the call is only slow, raise Options.Timeout.",
	QueryChangesState: "Replicas answer different queries. A query must not affect later results, also when it is " +
		"delivered as an update.",
	QueryDisagrees: "A client may submit a query as an update. Answer it with the same code in both methods, and " +
		"return ok = false from Query for all other payloads. For QueryFrom, pass Record.Client to that code.",
	MigrationSkipped: "A new version usually begins with a no-op, and queries follow it. Migrate before the first " +
		"record of any kind, and only then test Record.Update.",
	ViewDiffers: "A view is queried while delivery continues. Copy the state in View, including nested maps and " +
		"slices, or use copy-on-write. Answer with the same code as Query.",
	SnapshotIncomplete: "Write every field that affects results to the snapshot, without loss. In Restore, read " +
		"each of them, and rebuild derived data in a fixed order.",
	SnapshotNotCopied: "WriteTo runs while delivery continues. Copy the state in Snapshot, including nested maps " +
		"and slices, or use copy-on-write.",
	SnapshotChangesState: "A replica may skip or discard a snapshot. Snapshot, WriteTo and Release must not affect " +
		"results or later snapshots.",
	RestoreKeepsState: "Restore, or a database's Clear, must discard the whole state, including caches. Decoding " +
		"into an existing map or struct keeps old entries.",
	RestoreReads: "Read until io.EOF before Restore returns. One Read may return only a part: use io.ReadFull or " +
		"io.ReadAll.",
	IgnoredError: "Return the errors of the snapshot's writer and reader. You may wrap them with %w.",
	PageChanged: "An app.Page must always represent the same bytes. Use a new Page after each change and restore. " +
		"With app.WritePage, update the digest together with the page.",
	VersionRepeated: "Version is called again after each start and each Restore, with the current ordinal. Keep the " +
		"version in the snapshot, and migrate only when it changes.",
	StoredPosition: "Store the position unchanged, in the same transaction as the batch, also if that is empty. Keep " +
		"it out of the snapshot.",
	NotStored: "Store all effects of a batch before Apply returns, and load them when the database is opened.",
}

// String formats the report for people.
func (r Report) String() string {
	var b strings.Builder
	if r.Defect == nil {
		fmt.Fprintf(&b, "no defect found in %d experiments with seed %d\n", len(r.Checked), r.Seed)
	} else {
		fmt.Fprintf(&b, "defect: %s", r.Defect)
		fmt.Fprintf(&b, "repeat with Options.Seed = %d", r.Seed)
		if r.Command != "" {
			b.WriteString(": " + r.Command)
		}
		b.WriteString("\n")
	}
	for _, line := range r.NotChecked {
		fmt.Fprintf(&b, "not checked: %s\n", line)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// maxShown is the number of records of a shrunk input that String prints.
const maxShown = 24

// String formats the defect for people.
func (d Defect) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "likely cause: %s\n  experiment: %s\n", d.Cause, d.Experiment)
	fmt.Fprintf(&b, "  first seen: %s\n  advice: %s\n  shrunk input:\n", d.What, d.Advice)
	count := 0
	for i, batch := range d.Input {
		for _, r := range batch {
			if count++; count <= maxShown {
				fmt.Fprintf(&b, "    batch %d: %s at %s", i+1, describe(r), time.Unix(0, r.Time).UTC().Format(time.RFC3339Nano))
				if r.Update() {
					fmt.Fprintf(&b, " from client %x", r.Client[:2])
				}
				b.WriteString("\n")
			}
		}
	}
	if count > maxShown {
		fmt.Fprintf(&b, "    and %d more records\n", count-maxShown)
	}
	for _, q := range d.Queries[:min(len(d.Queries), maxShown)] {
		fmt.Fprintf(&b, "    query %s\n", quote([]byte(q), 0))
	}
	fmt.Fprintf(&b, "    then: %s\n", d.Shrunk)
	for line := range strings.Lines(d.Stack) {
		b.WriteString("  " + line)
	}
	return b.String()
}

func describe(r app.Record) string {
	switch {
	case r.NoOp():
		return fmt.Sprintf("record %s (no-op)", r.Position())
	case r.TransferPoint():
		return fmt.Sprintf("record %s (transfer point)", r.Position())
	}
	return fmt.Sprintf("record %s %s", r.Position(), quote(r.Payload, 0))
}

// quote quotes a short value, or the part of a long one around an offset.
func quote(value []byte, offset int) string {
	const width = 80
	if len(value) <= width {
		return fmt.Sprintf("%q", value)
	}
	from := max(0, min(offset-width/4, len(value)-width))
	return fmt.Sprintf("%q (from byte %d of %d)", value[from:from+width], from, len(value))
}
