package client

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// Signed holds the signatures of f+1 replicas on a Result. Package receipt stores both in a file.
type Signed struct {
	Cluster    [32]byte    // the cluster's id
	Client     [32]byte    // the client's public key
	Signatures []Signature // of f+1 replicas

	// Update is the SHA-256 of the update's payload, if all signatures cover it. It is zero if one of them is from a
	// replica of version 1.5 or earlier.
	Update [32]byte

	// Configuration contains the signing keys. It is the client's configuration when the result arrived, from the
	// result's epoch or a later one. It is shared and must not be modified. It is nil if the Config did not come from
	// FromCluster or Load, and the client has not followed a reconfiguration since.
	Configuration *config.Cluster
}

// Signature is one replica's signature on a batch of replies, with the Merkle path from one reply to the signed root
// (docs/spec/client-protocol.md).
type Signature struct {
	Replica   int        // 1..n
	Count     uint16     // replies in the batch
	Index     uint16     // of this one, from 0
	Path      [][32]byte // sibling digests, from the leaf up
	Signature [64]byte   // Ed25519
}

// ahead reports whether a reply has to wait until the client has followed the cluster into its epoch. Keys count for
// no later epoch than their own: a replica that was removed or renewed could otherwise spoil the receipt by signing.
func (c *Config) ahead(r *clientwire.Reply) bool {
	return c.Receipts && c.Epoch != 0 && r.Epoch > c.Epoch
}

// keep adds the signature of a replica that is counted for this result.
func (v *vote) keep(from group.ID, p *clientwire.Proof) {
	s := Signature{Replica: int(from), Count: p.Count, Index: p.Index, Signature: p.Sig}
	for _, sibling := range p.Path {
		s.Path = append(s.Path, sibling)
	}
	v.signatures = append(v.signatures, s)
}
