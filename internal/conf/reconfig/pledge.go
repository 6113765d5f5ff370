package reconfig

import (
	"crypto/ed25519"

	"github.com/primebft/prime/config"
)

// PledgeState says whether a replica of a cluster with resets has pledged to follow the key rotation that ends its
// epoch. Pledges keep a rotation and a reset from succeeding the same epoch (docs/spec/reconfiguration.md).
type PledgeState string

// The states of a pledge.
const (
	NoPledge        PledgeState = ""
	PledgeHeld      PledgeState = "held"      // the replica may enter the rotation's epoch once a quorum has pledged
	PledgeWithdrawn PledgeState = "withdrawn" // it will not be the first correct replica to enter that epoch
)

// Pledge is a replica's stored pledge in one epoch.
type Pledge struct {
	State  PledgeState
	Change [32]byte // the digest of the key rotation
}

// weight orders resignations by how much they contribute to a reset; 0 if the state is unknown.
func (s PledgeState) weight() int {
	switch s {
	case PledgeHeld:
		return 1
	case PledgeWithdrawn:
		return 2
	case NoPledge:
		return 3
	}
	return 0
}

// qualify adds the state to the statement of a resignation, which has a fixed length.
func (s PledgeState) qualify(statement []byte) []byte {
	return append(statement[:len(statement):len(statement)], s...)
}

// Resign returns the resignation of a replica whose pledge has this state. The state must be durable.
func (s PledgeState) Resign(key ed25519.PrivateKey, running config.Cluster, replica int) Resignation {
	signature := ed25519.Sign(key, s.qualify(ofEpoch(domainResigns, running)))
	return Resignation{replica, [ed25519.SignatureSize]byte(signature), s}
}
