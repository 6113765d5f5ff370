// Package peerinfo defines the report in which a replica describes its epoch and its progress to clients, operators
// and other replicas. The JSON names are part of the operator protocol.
//
// The package holds only these types, so that a client can decode a report without importing a replica. Packages host
// and membership contain the decisions that are based on reports.
package peerinfo

import (
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Report is where a replica is, as it tells everybody who asks.
type Report struct {
	Replica   int                 `json:"replica"`
	Epoch     uint32              `json:"epoch"`
	Config    Digest              `json:"config"` // config.Cluster.Digest of the epoch
	Version   string              `json:"version"`
	Rules     int                 `json:"rules"`               // the newest that its program knows
	Operators *reconfig.Operators `json:"operators,omitempty"` // nil: none are installed
	Connected []int               `json:"connected"`           // replicas
	Executed  uint64              `json:"executed"`            // ordinal
	Ending    uint64              `json:"ending,omitempty"`    // ordinal of the decision that ends the epoch; 0: none
	Newest    uint64              `json:"newest,omitempty"`    // ordinal of the newest checkpoint that others can have from it
	Digest    Digest              `json:"digest"`              // of that checkpoint
	Proposed  uint64              `json:"proposed,omitempty"`  // last ordinal for which it has seen a proposal
	// Began is the ordinal of the checkpoint with which the epoch began, if it has all records for an
	// application that needs them.
	Began       uint64 `json:"began,omitempty"`
	BeganDigest Digest `json:"began_digest,omitzero"`
	// EndingBy is the change that was committed at the ordinal Ending. Release 9 does not send it.
	EndingBy Digest `json:"ending_by,omitzero"`
	// Over is the change by which its epoch has ended, if a quorum has the last checkpoint.
	Over Digest `json:"over,omitzero"`
	// Pledged is the key rotation for which it holds a pledge in this epoch; see reconfig.Pledge.
	Pledged Digest `json:"pledged,omitzero"`
	// Heard is how many summaries it knows each replica to have signed in this epoch, by id from 1. It is
	// there from rules 2 on, unless the replica asks itself whether it has forgotten something.
	Heard []uint64 `json:"heard,omitempty"`
	// Recalls is that of a replica that asks itself; Doubts, whether it does, or has executed nothing since; At, how
	// far it has come.
	Recalls []uint64  `json:"recalls,omitempty"`
	Doubts  bool      `json:"doubts,omitempty"`
	At      *Position `json:"at,omitempty"`
	Then    []uint64  `json:"then,omitempty"` // see host.Witness
	// What it does, as a membership.State; who leads, as far as it knows; whom it can prove to be faulty.
	Doing  string `json:"doing,omitempty"`
	Leader int    `json:"leader,omitempty"`
	Faulty []int  `json:"faulty,omitempty"`
	// Addresses identifies the addresses in its cluster.toml.
	Addresses []AddressHashes `json:"addresses,omitempty"`
	// Application is the delivery.Kind of its application, or "unattached".
	Application string `json:"application,omitempty"`
	// BuiltIn is its app.kind if its application is built into prime run, with the size of a store, and otherwise
	// "none".
	BuiltIn string `json:"builtin,omitempty"`
	// Time is its last ordered time, carried forward as by clock.Ordered, in Unix nanoseconds.
	Time int64 `json:"time,omitempty"`
	// Health is its monitor.Condition.
	Health string `json:"health,omitempty"`
	// Collecting says that it has not yet exchanged signed rosters with its peers.
	Collecting bool `json:"collecting,omitempty"`
	// Draining says that it is about to stop, whatever Doing says.
	Draining bool `json:"draining,omitempty"`
	// AwaitsState says that its application waits for a state, whatever Doing says.
	AwaitsState bool `json:"awaits_state,omitempty"`
	// KeyRetired says that it signs in no epoch until a quorum has certified a new key. Release 9 does not send it.
	KeyRetired bool `json:"key_retired,omitempty"`
	// Tried is the size of its state at its last successful trial of a change in this epoch, rounded down to a multiple
	// of 16 MiB.
	Tried uint64 `json:"tried_bytes,omitempty"`
	// Unreached has the keys of the new members that it did not reach in its last trial.
	Unreached []Digest `json:"unreached,omitempty"`
	// Votes says why its checkpoints do not become stable; nil while they do.
	Votes *CheckpointVotes `json:"checkpoint_votes,omitempty"`
	// Setup is for replicas that join. Release 9 does not send it.
	Setup Setup `json:"setup,omitzero"`
	// Schema is nil unless its application has an app.Reporter. Release 9 does not send it.
	Schema *Schema `json:"schema,omitempty"`
}

// Member is a replica and its response.
type Member struct {
	config.Replica
	State Report
	Err   error // why it did not respond
}

// Schema says how far a database has migrated.
type Schema struct {
	Version int `json:"version"` // app.Report.Version
	Applied int `json:"applied"` // app.Report.Schema

	ConvertedBytes  int64 `json:"converted_bytes,omitempty"`  // app.Report.Conversion.Done
	ConversionBytes int64 `json:"conversion_bytes,omitempty"` // app.Report.Conversion.Total
}

// Setup is the part of a replica's node.toml that a new member needs too.
type Setup struct {
	App        string `json:"app"`                   // app.kind; "embedded" if a program ignores a built-in kind
	StoreBytes int    `json:"store_bytes,omitempty"` // only for the application "store"
	Preset     string `json:"preset"`                // as prime join --preset takes it
	Paced      bool   `json:"paced,omitempty"`       // network.uplink_bits is set
}

// Digest is a digest that JSON has in hexadecimal digits.
type Digest [32]byte

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%x", d[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) != len(d) {
		return errors.New("a digest must have 64 hexadecimal digits")
	}
	*d = Digest(b)
	return nil
}

// Position is how far a replica has come in an epoch: whatever binds it there lies at or below that.
type Position struct {
	View      uint64   `json:"view"`
	Installed bool     `json:"installed"`        // the view is: a quorum has committed to what it began with
	Change    int      `json:"change,omitempty"` // how far the change to the view is; see core.Votes
	Proposed  uint64   `json:"proposed"`         // highest ordinal with a proposal that it has seen, or that it has executed
	Prepared  uint64   `json:"prepared"`         // highest ordinal that it has committed to, or for which it has seen a quorum commit
	Ordered   uint64   `json:"ordered"`          // last ordinal for which it has seen a quorum commit, or that it has executed
	Held      []uint64 `json:"held"`             // requests that it holds without a gap, by origin
	// The ordinals up to which the replica holds all accepted proposals, and all prepare certificates. Never sent.
	Accepted  uint64 `json:"-"`
	Certified uint64 `json:"-"`
}
