package app

// Reporter is a [Database] that shows its state to operators. A replica adds the report to its status, its metrics and
// its health warnings.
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
	// Warnings are the current problems. A replica shows the first 16.
	Warnings []Warning
}

// Warning is a problem of a [Database] that needs an operator, but does not stop the replica.
type Warning struct {
	// Kind has at most 32 lowercase letters, digits and hyphens. The health warning's name is "database-" and the kind.
	Kind string
	// Text states the problem, its effect and the remedy, in at most 512 bytes. The admin endpoint shows it without
	// authentication, so it must not quote stored data, payloads or errors that may contain them.
	Text string
}
