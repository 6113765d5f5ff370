package app

import (
	"context"
	"time"
)

// Reporter is a [Database] that shows its state to operators. A replica adds the report to its status, its metrics and
// its health warnings. The application socket carries neither reports nor trials.
type Reporter interface {
	Database
	// Report may be called from any goroutine, also during Apply. It must return at once, without I/O.
	Report() Report
}

// Report describes a [Database] after its last commit.
type Report struct {
	Version int   // application version of the last record; -1 before the first
	Schema  int   // last version whose migration has succeeded; -1 if there is none, and below Version after a failure
	Bytes   int64 // size of the database
	// Conversion is the progress of a conversion of its stored data, in bytes. It is zero unless one is running.
	Conversion Progress
	// Warnings are the current problems. A replica shows the first 16.
	Warnings []Warning
}

// Progress says how much of some work is done.
type Progress struct{ Done, Total int64 }

// Warning is a problem of a [Database] that needs an operator, but does not stop the replica.
type Warning struct {
	// Kind has at most 32 lowercase letters, digits and hyphens. The health warning's name is "database-" and the kind.
	Kind string
	// Text states the problem, its effect and the remedy, in at most 512 bytes. The admin endpoint shows it without
	// authentication, so it must not quote stored data, payloads or errors that may contain them.
	Text string
}

// Migrator is a [Database] that can try an upgrade on its data. A replica votes for a higher application version or
// protocol version only after a successful trial, and prime change shows the expected pause.
type Migrator interface {
	Reporter
	// TryMigration does the work that the first record after the change would cause, without any effect on the
	// database. It returns the effects of that work, or why it would fail, including a lack of disk space.
	// An error is shown to operators, and does not stop the replica.
	//
	// One trial runs at a time, on a goroutine of its own. It must not delay the other methods, and must return soon
	// after ctx ends.
	TryMigration(ctx context.Context, trial Trial) (TrialResult, error)
}

// TrialResult is the result of a successful trial.
type TrialResult struct {
	Pause time.Duration // how long the migration would delay updates
	// Stops says that this build cannot execute the records after the change, so the replica will stop until another
	// build is started. prime change then asks for a confirmation.
	Stops bool
	// Digest identifies the parts of the program that must be the same on all replicas, such as the scripts. It must not
	// depend on data that updates change. prime change refuses the change if the digests differ. It has at most 64
	// bytes, and may be empty.
	Digest []byte
}

// Trial describes the first record after a change.
type Trial struct {
	Version int   // the application version
	Rules   int   // as in Record
	Time    int64 // an estimate of Record.Time
	// Progress receives the number of bytes that the trial has written so far. It may be nil.
	Progress func(written int64)
}
