package membership

import (
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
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
	// Over is the change by which its epoch has ended, if a quorum has the last checkpoint.
	Over Digest `json:"over,omitzero"`
	// Heard is how many summaries it knows each replica to have signed in this epoch, by id from 1. It is
	// there from rules 2 on, unless the replica asks itself whether it has forgotten something.
	Heard []uint64 `json:"heard,omitempty"`
	// Recalls is that of a replica that asks itself; Doubts, whether it does, or has executed nothing since; At, how
	// far it has come. Release 2 knows none of them.
	Recalls []uint64       `json:"recalls,omitempty"`
	Doubts  bool           `json:"doubts,omitempty"`
	At      *host.Position `json:"at,omitempty"`
	Then    []uint64       `json:"then,omitempty"` // see host.Witness
	// What it does, as a State; who leads, as far as it knows; whom it can prove to be faulty.
	Doing  string `json:"doing,omitempty"`
	Leader int    `json:"leader,omitempty"`
	Faulty []int  `json:"faulty,omitempty"`
	// Addresses identifies the addresses in its cluster.toml. Release 3 does not send it.
	Addresses []AddressHashes `json:"addresses,omitempty"`
	// Application is the delivery.Kind of its application, or "unattached". Release 3 does not send it.
	Application string `json:"application,omitempty"`
	// Time is its last ordered time, carried forward as by clock.Ordered, in Unix nanoseconds. Release 3 does not send it.
	Time int64 `json:"time,omitempty"`
}

// Digest is a digest that JSON has in hexadecimal digits.
type Digest [32]byte

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%x", d[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) != len(d) {
		return errors.New("a digest has 64 hexadecimal digits")
	}
	*d = Digest(b)
	return nil
}

// Testify says what the replica has heard of the others. asks: it asks itself whether it has forgotten something, and
// replicas of release 2 must not count what it says.
func (r *Report) Testify(w host.Witness, asks bool) {
	r.Doubts, r.At, r.Then = w.Doubts, w.At, w.Then
	if asks {
		r.Recalls = w.Heard
	} else {
		r.Heard = w.Heard
	}
}

// Witness is what a replica says that has been asked, by its id.
func (r *Report) Witness(id group.ID) host.Witness {
	w := host.Witness{Replica: id, Heard: r.Heard, Doubts: r.Doubts, At: r.At, Then: r.Then}
	if w.Heard == nil {
		w.Heard, w.Doubts = r.Recalls, true
	}
	if w.At == nil { // release 2 does not say whether it doubts itself, but it does not run then
		w.Doubts = r.Doing != string(Running)
	}
	return w
}

// Ends says how the replica's epoch ends, as far as it knows.
func (r *Report) Ends(e host.Ending) {
	if r.Ending = e.Decided; e.Agreed {
		r.Over = Digest(e.Change)
	}
}

// standing is where the replica is, for whoever wants to leave an epoch.
func (r *Report) standing() host.Standing { return host.Standing{Epoch: r.Epoch, Newest: r.Newest} }
