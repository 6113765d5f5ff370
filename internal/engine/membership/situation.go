package membership

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// Situation is everything that decides how a replica starts an epoch.
type Situation struct {
	Setup
	Directory
	Previous Handoff // from the previous epoch of this run; zero when the process starts
	Log      Log     // the result of an earlier attempt to open the write-ahead log
	Answer   Outcome // the result of the survey that an earlier plan required
}

// Setup is how a replica is configured and opened.
type Setup struct {
	Epoch        uint32
	Durable      bool
	Resets       bool // the cluster can be reset, so all replicas are ephemeral
	Tracked      bool // the protocol version counts the messages heard from each replica (rules 2 and later)
	Alone        bool // the cluster has one replica
	HasKey       bool // the replica has its session key for the epoch
	OwnTransport bool // the program supplies the transport, which serves only one epoch
	NoPort       bool // the replica has no port through which to query its peers
	Rejoining    bool // the protocol version lets an ephemeral replica rotate its key (rules 7 and later)
}

// SetupOf returns the setup of a replica with its own links.
func SetupOf(cfg *config.Config) Setup {
	c := &cfg.Cluster
	return Setup{Epoch: c.Epoch, Durable: cfg.Node.Storage.Mode == config.StorageDurable,
		Resets: c.Reset != config.ResetForbidden, Tracked: feature.StateLossCheck.In(c.Rules),
		Alone: len(c.Replicas) <= 1, HasKey: cfg.Speaks(), Rejoining: feature.Rejoining.In(c.Rules)}
}

func (s Setup) hasWitnesses() bool { return s.Tracked && !s.Alone }

func (s Setup) canAsk() bool { return s.hasWitnesses() && !s.NoPort }

// CanRotate reports whether a replica that has lost state gets a new key by itself.
func (s Setup) CanRotate() bool { return s.canAsk() && !s.OwnTransport && (s.Durable || s.Rejoining) }

// Rejoins reports whether the replica is ephemeral, and gets a new key after each restart.
func (s Setup) Rejoins() bool { return !s.Durable && s.CanRotate() }

// Directory is what the data directory shows of earlier runs.
type Directory struct {
	Marker Marker
	Marked uint32 // the last epoch in which the marker says that the replica has started
	Chain  uint32 // the epoch that the last stored reconfiguration began; 0 if there is none
	Copied bool   // the durable marker is a copy of the file that the replica wrote
	New    bool   // the directory's creator states that the replica has never run with its key
	Moved  bool   // the operator states that this copy is current
	// Pledged says that an earlier run pledged to enter this epoch, so its peers have counted on the state of that run.
	Pledged bool

	Rotation     Rotation
	Loss         Loss // the reason for a rotation that is not granted yet
	RecordedHere bool // the record of the loss is known not to be a copy, so its key has not been used elsewhere
}

// Marker is the kind of start marker. A marker is durable before the replica's first signature in an epoch.
type Marker int

// The kinds of marker.
const (
	NoMarker        Marker = iota
	DurableMarker          // the replica has logged everything that it signed
	EphemeralMarker        // the replica has signed without a log
	DamagedMarker          // either may be true
)

// Rotation is the progress of a key rotation that the directory records.
type Rotation int

// The stages of a rotation.
const (
	NoRotation      Rotation = iota
	RotationKeyless          // the loss is recorded, but the new key is missing or damaged
	RotationPending          // the peers have not certified the new key yet
	RotationGranted          // the configuration has the new key
)

// Loss is the extent of a state loss.
type Loss struct {
	OnlyLog bool   // nothing was wrong but the log, which may return with its disk
	Epoch   uint32 // the epoch whose votes are lost; 0 if the key must not be used in any epoch
	// Survivor says that the operator trusts the log, although it may be old. The replica offers it to a forced
	// reconfiguration.
	Survivor bool
}

// Covers reports whether a record of l also prevents every signature that a record of other would prevent.
func (l Loss) Covers(other Loss) bool {
	return (other.OnlyLog || !l.OnlyLog) && (l.Epoch == 0 || l.Epoch == other.Epoch)
}

// Log is the condition of the write-ahead log. An I/O error is no condition: it fails the start.
type Log int

// The conditions of a log.
const (
	LogUntried Log = iota
	LogDamaged     // a prefix may be usable
	LogMissing     // nothing is usable
)

// Outcome is the result of a Survey.
type Outcome int

// The outcomes.
const (
	NotSurveyed Outcome = iota
	NoObjection
	Objection
)

// Handoff is what one epoch of a run passes to the start of the next.
type Handoff struct {
	exit     exit
	restored bool // the run began in a copy, or with keys only, and no peers have checked that since
}

// exit is how a replica left an epoch.
type exit int

const (
	noExit          exit = iota // the process has just started
	sawEnd                      // it took part in the end, so it cannot have been in the next epoch before
	missedEnd                   // an earlier run may have signed in the next epoch, if the directory was rolled back
	missedUntracked             // the same under rules 1, where no peer could check the directory
	unconfirmed                 // it suspected or had detected state loss
)
