package app

// Versioned is an Application that supports several versions of its behaviour, for rolling upgrades. Operators install
// the new binary on one replica at a time, where it behaves like the old one. When they change application_version in
// cluster.toml, all replicas switch at the same ordinal.
//
// Versions start at 0, which is the version of a cluster without that setting, and of an Application that is not
// Versioned. A cluster's version cannot be lowered.
//
// Queries wait until the application has had a record of a new version. That is usually a no-op, so an application
// that migrates its data in Deliver or Apply must do so for every kind of record.
type Versioned interface {
	Application
	// NewestVersion returns the newest version that this binary supports. The replica refuses to vote for a newer
	// version, or to start in a cluster that has one. It may be called from any goroutine.
	NewestVersion() int
	// Version sets the version for the records from an ordinal on. It is called by the goroutine that calls Deliver:
	// before the first record after a start, after each Restore, and before the first record or query of another
	// version. After a Restore, a follower may first set the version that wrote the snapshot, and then the next one for
	// the same ordinal. An error marks the application as failed.
	Version(version int, from uint64) error
}

// LateSnapshotter is an application that gained snapshots while its cluster was running. Checkpoints contain the
// snapshot, so all replicas must start to take snapshots at the same ordinal: the one at which operators change the
// application version. Until then, replicas treat the application as one without snapshots, so it can run beside the
// previous binary. See docs/develop/application-state.md.
//
// Until the cluster has a checkpoint with a snapshot, a restarted replica may still deliver all earlier records again,
// each under its original version. Restore receives only bytes that Snapshot wrote.
type LateSnapshotter interface {
	Snapshotter
	Versioned
	// SnapshotsSince is the first application version with snapshots. It must be the same in every later program. Any
	// goroutine may call it.
	SnapshotsSince() int
}
