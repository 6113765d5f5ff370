package app

// Versioned is an Application that knows several versions of its own behaviour. A new program is installed at one
// replica after the other, and acts like the old one until operators change application_version of cluster.toml. Then
// all replicas change at the same ordinal, and go on to return equal results for equal records.
//
// Versions are numbers, from 0: that of a cluster whose configuration names none, and of every Application that is not
// Versioned.
type Versioned interface {
	Application
	// NewestVersion is the newest version that this program knows. A replica does not vote for a change to a newer one,
	// and does not start in a cluster that has a newer one. Any goroutine may call it.
	NewestVersion() int
	// Version says which version the records from an ordinal on are for. It is called by the goroutine that calls Deliver:
	// before the first record after a start, after each Restore, and before the first record of another version, or
	// before a query of a Querier that comes ahead of that record. An error fails the application.
	Version(version int, from uint64) error
}

// LateSnapshotter is an application that gained snapshots while its cluster was running. Checkpoints contain the
// snapshot, so all replicas must begin to take snapshots at the same ordinal: the one at which operators change the
// application version. Before that, replicas treat the application as one without snapshots, and it can run beside
// the previous program. See docs/develop/application-state.md.
//
// After the change, a replica that starts may still deliver all earlier records again, as the versions that they were
// ordered for, until the cluster has made a checkpoint with a snapshot. Restore only gets bytes that Snapshot wrote.
type LateSnapshotter interface {
	Snapshotter
	Versioned
	// SnapshotsSince is the first application version with snapshots. It must be the same in every later program. Any
	// goroutine may call it.
	SnapshotsSince() int
}
