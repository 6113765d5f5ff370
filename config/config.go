// Package config is what a cluster and a replica are configured with: the types, presets for kinds of network, the checks,
// and the TOML files that hold them (cluster.toml, the same at every replica, and node.toml, each replica's own).
package config

import (
	"crypto/ed25519"
	"time"
)

// Config is everything that a replica is started with.
type Config struct {
	Cluster Cluster // the same at every replica
	Node    Node    // this replica's own
	Key     ed25519.PrivateKey
	Share   Share  // this replica's key share; only in a cluster whose proofs are threshold signatures
	Dir     string // the replica's folder: marker, lock, socket

	// Device has the permanent key, which replica.key tells; nil: that is in a file. The replica speaks with
	// another one, its Key.
	Device *Device
}

// Auth is who vouches for updates.
type Auth string

// The two ways to authenticate updates.
const (
	AuthReplica Auth = "replica" // the replica that introduces an update vouches for it: the paired model
	AuthClient  Auth = "client"  // every update is signed by its client and a quorum of replicas verifies it
)

// VerificationRule is the one rule by which the whole cluster decides whether an Ed25519 signature is valid. There is one
// choice in this version; it is part of the configuration because replicas that differ in it could be split by a signature
// that only some of them accept.
const VerificationRule = "ed25519-go-std"

// Cluster is the configuration that all replicas share. Its Digest covers every field but the addresses.
type Cluster struct {
	Name         string     // for people
	ID           [32]byte   // random, chosen when the cluster was made: signatures of one cluster mean nothing in another
	Epoch        uint32     // number of this configuration, from 1
	Rules        int        // what replicas do; 0 is ReleaseRules, and NewestRules in a new cluster
	F, K         int        // f compromised, k unavailable
	Auth         Auth       // empty is AuthClient for Create and Join
	Verification string     // VerificationRule
	Proof        Proof      // what challenges a new leader; empty is ProofList
	AnyClient    bool       // any key may be a client; otherwise only those listed
	Clients      [][32]byte // Ed25519 public keys admitted as clients; for replicas' own see NoReplicaUpdates
	Limits       Limits
	Replicas     []Replica // by ascending ID, 1..n
	// Survivors is the digest of the checkpoint with which survivors of the epoch before have begun this one; all zero if
	// the cluster has decided it, or it is the first.
	Survivors [32]byte
	// BegunBy is a digest of the reconfiguration that began this epoch, addresses and operators included. Digest covers
	// it, so each reconfiguration names its predecessor. It is zero before rules 7, in a new cluster, and after a forced
	// reconfiguration. A reset leaves it unchanged.
	BegunBy [32]byte

	// ApplicationVersion is as which version of itself the application acts. It is the same at all replicas, and changes
	// at one ordinal.
	ApplicationVersion int
	Reset              ResetPolicy // whether the cluster may begin anew when it has forgotten everything

	AnyReader bool       // any key may read; otherwise only those listed. A reader sees every update
	Readers   [][32]byte // Ed25519 public keys that may read; replicas' own keys always may

	// NoReplicaUpdates is replicas_submit = false: the application gets no update under a replica's own key.
	// Create and Join set it, unless AllowReplicaUpdates is set or Auth is AuthReplica.
	NoReplicaUpdates bool
	// AllowReplicaUpdates is prime init --replicas-submit for Create and Join, which clear it. It is not stored, and
	// does not override NoReplicaUpdates.
	AllowReplicaUpdates bool

	// RotatedFrom is the Digest of the configuration since which only key rotations and resets have begun epochs. It lets
	// a signed change survive rotations. It is zero before rules 8, in a new cluster, and after a change by operators.
	RotatedFrom [32]byte
	// FormerF is the preceding epoch's F, if the change that began this epoch lowered F. A replica without state
	// waits until FormerF+1 members confirm the change. It is zero otherwise, and before rules 8.
	FormerF int
	// RulesSince is the epoch in which Rules was raised to 9. It is zero before that, and if the cluster began with
	// rules 9. It determines app.Record.Rules for the records of earlier epochs.
	RulesSince uint32
}

// Replica is one member of the cluster.
type Replica struct {
	ID            int
	PeerAddress   string // host:port for other replicas
	ClientAddress string // host:port for clients
	PublicKey     ed25519.PublicKey
	ShareKey      []byte // public key share, in a cluster whose proofs are threshold signatures
	// Identity is the public half of the permanent key, which certifies each PublicKey and signs nothing else. Empty: the
	// replica was never renewed, and PublicKey is both.
	Identity []byte
	// DeviceKey is the public half of the permanent key if that is in a device: a point of P-256, compressed.
	// Then the key of Identity certifies nothing any more. Empty: the permanent key is in a file.
	DeviceKey  []byte
	DealingKey []byte // in a public file only: what others encrypt dealings of key shares to

	// LocalAddress is local_clients: a forwarded port at which the program that loaded the file reaches the replica.
	// FormerAddress is where that program reached it before a reconfiguration. Encode and Digest omit both.
	LocalAddress, FormerAddress string
}

// Limits are sizes that all replicas must agree on.
type Limits struct {
	UpdateBytes    int // largest update, bytes; at most 1 MiB
	RequestBytes   int // updates batched into one request, bytes of payload; at least UpdateBytes
	RequestUpdates int // updates batched into one request
	InFlight       int // requests that an origin may have introduced and not yet executed
	Sessions       int // client sessions remembered
	SessionWindow  int // sequence numbers that a session remembers, 1024
	OrdinalWindow  int // ordinals that may be proposed and not yet executed
	History        int // executed ordinals kept for peers that are behind
	// A checkpoint is made after so many ordinals, or so many bytes of requests, whichever comes first; 0 is never for that reason.
	CheckpointOrdinals int
	CheckpointBytes    int
	Recon              bool // replicas send each other parts of requests that some lack; otherwise these are asked for, whole
	// NamedBytes is how many bytes of requests a proposal may bring, from rules 4 on; 0 is 384 KiB/(n-1), at most 128 KiB.
	NamedBytes int
	// The rates below require rules 7. 0 selects a default that suits one site: see Cluster.Rates and Preset.Limits.
	OriginRate         int           // bytes of requests per second that each replica may introduce
	UpdateRate         int           // updates per second that each replica may introduce
	ProposalRate       int           // proposals per second that a leader may make
	CheckpointInterval time.Duration // shortest time between the checkpoints that one replica can cause
}

// Node is the configuration of one replica; nothing in it has to agree with other replicas'. A replica replaces values
// that could harm its cluster: see Safe.
type Node struct {
	Preset        Preset // whose values hold where node.toml is silent; empty is PresetLAN
	ID            int    // which of the cluster's replicas this is
	ListenPeers   string // host:port to listen on, if not PeerAddress
	ListenClients string // host:port to listen on, if not ClientAddress
	App           App
	Timing        Timing
	Suspect       Suspect
	Network       Network
	Queues        Queues
	Crypto        Crypto
	Storage       Storage
	Transfer      Transfer
	Admin         Admin
}

// AdminOff is the Admin.Listen of a replica without a port for operators.
const AdminOff = "off"

// Admin is the port for operators: metrics and health, which nobody can change anything with.
type Admin struct {
	Listen string // host:port to listen on, or AdminOff; see Config.ListenAdmin if empty
}

// AppEtcd is the App.Kind of replicas that the program prime-etcd runs, with the store of etcd as their application.
const AppEtcd = "etcd"

// AppClassic is the App.Kind of replicas that prime-classic runs for an application of the C implementation.
const AppClassic = "classic"

// AppEmbedded is the App.Kind of replicas that a Go program embeds. prime run refuses to start them.
const AppEmbedded = "embedded"

// App says where the application runs.
type App struct {
	Kind       string // "echo", "digest" or "store", which are built in; or "socket": a process that owns the application socket
	Socket     string // path of that socket; "app.sock" in the replica's folder if empty
	StoreBytes int    // of the state of "store"; equal at all replicas
}

// Strategy is a value of transfer.strategy, which has no effect.
type Strategy string

// The strategies.
const (
	StrategyBandwidth Strategy = "bandwidth"
	StrategyLatency   Strategy = "latency"
)

// Transfer has two settings that stored files may contain. They have no effect.
type Transfer struct {
	Strategy Strategy
	Variant  int // 1 or 2
}

// Timing is how long this replica aggregates and when it repeats itself. At light load nothing waits: a message goes out at
// once if the last of its kind is at least the interval ago.
type Timing struct {
	Request    time.Duration // between PO-REQUESTs of this replica
	Ack        time.Duration // between PO-ACKs
	Summary    time.Duration // between PO-SUMMARYs
	Matrix     time.Duration // between SUMMARY-MATRIXes
	Propose    time.Duration // between PRE-PREPAREs, when leading
	Retransmit time.Duration // before what is not superseded is repeated, with jitter
	Fetch      time.Duration // before a missing request is asked for, and between askings
	Recon      time.Duration // before parts of a request are sent to those who have not acknowledged it
	Drain      time.Duration // how long a stop waits for accepted work
}

// Suspect is how this replica judges the leader: it votes to replace one whose turnaround is ever longer than
// KLat x max(Floor, what a correct leader would need by the round trips measured) + Delta, or usually longer than
// KLat x what all others need for a proposal that is there + Timing.Propose.
type Suspect struct {
	KLat     float64       // acceptable variability of the latency of urgent messages: longest over shortest
	Delta    time.Duration // longest pause that a correct leader makes between proposals; more than Timing.Propose + Check
	Floor    time.Duration // least turnaround that a correct leader is taken to need
	Ping     time.Duration // between two measurements of round trips; 0 is replaced by the preset's value
	Check    time.Duration // how often what the leader owes is looked at
	Window   time.Duration // how long a turnaround counts at least; twice as long at most
	MaxStall time.Duration // own standstill that may be taken out of the measurements in a Window
	Overdue  time.Duration // how long a turnaround may be longer than usual in a Window; 0 is replaced likewise
}

// Network is this replica's use of its links.
type Network struct {
	RateBits        int64         // how fast each link is written, bits/s; 0: as fast as it goes
	ReconShare      float64       // share of a paced link that RECON is guaranteed, 0..1
	BudgetBytes     int           // queued per peer and class
	DialMin         time.Duration // first pause before reconnecting
	DialMax         time.Duration // longest pause before reconnecting
	Handshake       time.Duration // a handshake that takes longer is cut off
	HandshakeRate   float64       // handshakes per second for each peer configured at an address
	ClientConns     int           // connections that clients may hold, in all
	ClientHandshake int           // client handshakes under way at once
	DSCP            bool          // mark packets with their class's code point
	Datagrams       Datagrams     // whether frames go over sealed datagrams
	Overlay         string        // topology of an overlay network that the replica uses, a path from its folder; "": none
	Direct          bool          // with an overlay: replicas also speak to each other directly
	UplinkBits      int64         // send rate to all peers together, bits/s; 0: unlimited
	ReaderBits      int64         // send rate of records and checkpoints to all readers together, bits/s; 0: unlimited
}

// Datagrams says whether replicas speak to each other in sealed UDP datagrams.
type Datagrams string

// The choices for Network.Datagrams.
const (
	DatagramsAuto Datagrams = "auto" // where they get through, else over TLS
	DatagramsOff  Datagrams = "off"  // always over TLS
)

// Queues bounds what waits inside this replica, in bytes.
type Queues struct {
	SubmitBytes  int // updates of own clients not yet introduced; full: ErrOverloaded
	RequestBytes int // payloads of one PO-REQUEST while few are on their way; the cluster's limit holds in any case
	DeliverBytes int // records that the application has not taken; full: own clients get ErrOverloaded
	IngressBytes int // messages of one peer waiting to be verified
	ReplyBytes   int // results remembered for clients that ask again
	HistoryBytes int // executed ordinals, with their requests, kept for replicas that are behind
	WatchBytes   int // records kept for watchers
}

// StorageMode is whether a replica remembers across its starts.
type StorageMode string

// The storage modes.
const (
	StorageDurable   StorageMode = "durable"   // the default: what it is given is on disk before a promise leaves; it can start again
	StorageEphemeral StorageMode = "ephemeral" // no write-ahead log: after a restart it needs a new key (rules 7)
)

// Storage is what this replica remembers.
type Storage struct {
	Mode     StorageMode
	MaxBytes int // of the log, when durable; checkpoints shorten it, and when it is full the replica stops
}

// Crypto is how this replica spends its processors.
type Crypto struct {
	Workers int // goroutines that verify; 0: one per processor
	Cache   int // verified summaries remembered
}
