package health

// Names of troubles. They are labels of a metric, so that alerts and scripts use them: none changes once it is
// released.
const (
	ClusterFile = "cluster-file" // cluster.toml cannot be replaced
	LogReader   = "log-reader"   // nobody reads what the process logs
	Descriptors = "descriptors"  // the process may open too few files
	Folder      = "folder"       // the replica's folder takes no writing
	Memory      = "memory-disk"  // a durable replica is on a disk that forgets
	Restart     = "restart"      // the replica or its application has restarted, and is not past its failure yet
	Device      = "device"       // a device with the replica's key does not answer
	Path        = "path"         // small packets get through to a peer, and large ones do not
	Loopback    = "loopback"     // the host name of the replica has bound a port to a loopback address
	Journal     = "journal"      // the log is not on the disk that it was given
	History     = "history"      // the records of an application without snapshots approach their limit
	Settings    = "settings"     // node.toml has unsafe values, which the replica has replaced
	Clock       = "clock"        // the machine's clock disagrees with ordered time
	Behind      = "behind"       // the replica stays behind its peers, and counts as unavailable
	// Overloaded means that updates keep waiting for admission.
	Overloaded = "overloaded"

	PeerAddresses   = "peer-addresses"    // a peer has other addresses in its cluster.toml
	PeerOperators   = "peer-operators"    // a peer has another operators.toml
	PeerApplication = "peer-application"  // a peer has a kind of application that makes other checkpoints
	EpochEnd        = "epoch-end"         // the epoch has its last ordinal, and its last checkpoint is overdue
	CheckpointRoom  = "checkpoint-memory" // the checkpoints of an ephemeral replica do not fit in memory
	NoVotes         = "no-votes"          // the replica will refuse to vote for reconfigurations and key rotations
	RosterGap       = "roster-gap"        // too few replicas have signed the roster of an epoch
	NotAdmitted     = "not-admitted"      // the change that adds the replica has not taken effect

	StatesDiffer      = "states-differ"      // more than f peers have other checkpoints
	ReplayDiffers     = "replay-differs"     // a replay has returned other results than the first execution
	CheckpointOverdue = "checkpoint-overdue" // checkpoints do not become stable
	CheckpointSpace   = "checkpoint-space"   // the disk has no room for the next checkpoint
	CheckpointWrites  = "checkpoint-writes"  // checkpoints write far more than the log
	TransferTooSlow   = "transfer-too-slow"  // a state transfer cannot keep up with the load

	Forgeable      = "forgeable"       // one compromised replica can have updates executed in a client's name
	ReplicasSubmit = "replicas-submit" // one compromised replica can have updates executed, but only in its own name

	// The warnings of an app.Reporter have the prefix "database-". Package sqlite has these, among others.
	DatabaseMigration = "database-migration" // the schema is behind the application version
	DatabaseAdvance   = "database-advance"   // the application's scheduled work fails

	// ClassicState says that the application of prime-classic cannot serve. It makes the replica unavailable.
	ClassicState = "classic-state"
)
