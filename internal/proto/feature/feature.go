// Package feature is the table of protocol features. The setting `rules` in cluster.toml is the protocol version of a
// cluster, and each feature is active from one version on. Code asks for a feature by name:
//
//	if feature.Offers.In(cluster.Rules) { ... }
//
// Versions 1 to 9 are released, so their rows never change. A release adds at most one version, which has all of that
// release's new features. docs/adr/0026-rules-of-a-cluster.md gives the reasons.
package feature

// Feature is a behaviour that all replicas of a cluster must switch on together. Its value is the first protocol
// version that has it, so two features of one version compare equal.
type Feature int

// Newest is the highest protocol version that this program implements. New clusters use it.
const Newest = 9

// Version 1 is the protocol of release 1 and has none of these features. Its replicas run the frozen core in
// internal/compat/release1.

// Features of version 2.
const (
	// VersionSetting: cluster.toml and the configuration digest contain the protocol version.
	VersionSetting Feature = 2
	// UnsignedMessages: messages that are never shown to a third party are authenticated only by their link.
	UnsignedMessages Feature = 2
	// FlowControl: the core limits the updates that a replica has in progress.
	FlowControl Feature = 2
	// OverdueLeaders: a leader that is often late is suspected (setting suspect.overdue).
	OverdueLeaders Feature = 2
	// StateLossCheck: a replica can ask its peers whether it has lost state.
	StateLossCheck Feature = 2
	// KeyRotation: a replica can replace its session key.
	KeyRotation Feature = 2
	// DeviceKeys: a replica's permanent key can be in a TPM or a token.
	DeviceKeys Feature = 2
	// Resets: a cluster that has lost its state can start again in a new epoch (setting reset).
	Resets Feature = 2
	// ImageReferences: an image refers to large requests in the write-ahead log instead of repeating them.
	ImageReferences Feature = 2
)

// Features of version 3.
const (
	// SessionAging: a reconfiguration forgets only old ranges of clients' sequence numbers.
	SessionAging Feature = 3
)

// Features of version 4.
const (
	// Offers: a proposal names and carries requests that were offered to the leader
	// (docs/spec/ordering.md).
	Offers Feature = 4
	// IdleReplicas: a replica that has nothing to order sends fewer messages.
	IdleReplicas Feature = 4
	// Readers: followers can read the ordered stream, and replicas answer read barriers.
	Readers Feature = 4
	// NoReplicaUpdates: a cluster can refuse updates that replicas submit (setting replicas_submit).
	NoReplicaUpdates Feature = 4
)

// Features of version 5.
const (
	// EarlyVotes: proposals and PREPAREs do not wait for the disk (docs/spec/ordering.md).
	EarlyVotes Feature = 5
)

// Features of version 6.
const (
	// CheckpointContent: a checkpoint says what it contains, and has the most recent records of an application without
	// snapshots.
	CheckpointContent Feature = 6
	// TransfersAtTimeZero: the limit on the rate of transfer points also applies while the ordered time is 0.
	TransfersAtTimeZero Feature = 6
	// SequencedReports: the reports that replicas exchange over an overlay network have sequence numbers.
	SequencedReports Feature = 6
	// OneExecutionRule: all logs follow the standard execution rule, so no file records which one applies
	// (docs/adr/0027-one-host-for-node-and-simulator.md).
	OneExecutionRule Feature = 6
	// RequestedCheckpoints: a replica can make a checkpoint due, for a backup (docs/adr/0051-backups.md).
	RequestedCheckpoints Feature = 6
	// LateVotes: a replica that orders a proposal before it has voted for it still sends its votes
	// (docs/spec/ordering.md). Release 3 cannot replay a write-ahead log that has such a vote.
	LateVotes Feature = 6
)

// Features of version 7.
const (
	// Rates: cluster.toml limits the work that one replica can cause per second, and replicas vote no faster.
	Rates Feature = 7
	// CheckpointSchedule: a checkpoint contains the counters that decide when the next one is due.
	CheckpointSchedule Feature = 7
	// PredecessorDigests: a reconfiguration names the digest of its predecessor.
	PredecessorDigests Feature = 7
	// Rejoining: a restarted ephemeral replica rotates its key, also in a cluster that allows resets
	// (docs/spec/reconfiguration.md).
	Rejoining Feature = 7
	// SignedBatches: one signature of a client can cover several updates (docs/adr/0007-signatures.md).
	SignedBatches Feature = 7
)

// Features of version 8.
const (
	// RebasedChanges: a change that operators have signed stays valid across key rotations.
	RebasedChanges Feature = 8
	// SharedKeys: many processes can use one client key, and one key cannot fill the session table.
	SharedKeys Feature = 8
	// ProvenMembers: offline verifiers count the signature of an added replica only with proof that it became a member.
	// That replica needs such proof itself, by the preceding epoch's f.
	ProvenMembers Feature = 8
	// ChargedWork: only the first reconfiguration certificate of a request counts, client signatures in inlined requests
	// count against the rates, and origins share the application's time (docs/adr/0069-rates.md).
	ChargedWork Feature = 8
)

// Features of version 9.
const (
	// RaiseEpoch: cluster.toml has the epoch in which the version was raised (setting rules_since); see Timeline.
	RaiseEpoch Feature = 9
	// SQLGuarantees: the module sqlite bounds the time and the bytes of each call, and writes its second snapshot format
	// (docs/spec/sqlite.md). Applications see the version in app.Record.Rules.
	SQLGuarantees Feature = 9
	// Views: replicas answer queries on the views of an app.Viewer, as of a common ordinal (docs/spec/reads.md).
	Views Feature = 9
	// WideFastPath: unordered proposals may have more client signatures, and replicas warn a leader that is overdue
	// (docs/spec/ordering.md).
	WideFastPath Feature = 9
	// LongFastPath: between sites, the unordered proposals of up to four replicas may have more bytes of offers than one
	// proposal (docs/spec/ordering.md).
	LongFastPath Feature = 9
)

// In reports whether a protocol version has the feature. Version 0 means 1 in the files of release 1, and has none.
func (f Feature) In(rules int) bool { return rules >= int(f) }

// Since returns the first protocol version that has the feature.
func (f Feature) Since() int { return int(f) }
