package client

import (
	"cmp"
	"context"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// Signed holds the signatures of f+1 replicas on a Result. Package receipt stores both in a file.
type Signed struct {
	Cluster    [32]byte    // the cluster's id
	Client     [32]byte    // the client's public key
	Signatures []Signature // of f+1 replicas; see Collect

	// Update is the SHA-256 of the update's payload, if all signatures cover it. It is zero if one of them is from a
	// replica of version 1.5 or earlier.
	Update [32]byte

	// Configuration contains the signing keys. It is the client's configuration when the result arrived, from the
	// result's epoch or a later one. It is shared and must not be modified. It is nil if the Config did not come from
	// FromCluster or Load, and the client has not followed a reconfiguration since.
	Configuration *config.Cluster

	collection *collection // may be nil
}

// Collect returns Signatures and the matching ones that other replicas have sent since, in the order of their IDs. It
// waits for those until half a second after the result (longer above a Client.RoundTrip of 100 ms), or until ctx ends
// or the client is closed. It does not wait for a replica that is disconnected, or that missed the previous wait. If
// at most f replicas are missing, only one call in ten seconds waits for more than a fifth of that time.
func (s *Signed) Collect(ctx context.Context) []Signature {
	all := slices.Clone(s.Signatures)
	if s.collection != nil {
		all = append(all, s.collection.wait(ctx)...)
	}
	slices.SortFunc(all, func(a, b Signature) int { return cmp.Compare(a.Replica, b.Replica) })
	return all
}

// Receipts reports whether Config.Receipts is set, so that each Result has signatures.
func (c *Client) Receipts() bool { return c.config().Receipts }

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

func signatureOf(from group.ID, proof *clientwire.Proof) Signature {
	s := Signature{Replica: int(from), Count: proof.Count, Index: proof.Index, Signature: proof.Sig}
	for _, sibling := range proof.Path {
		s.Path = append(s.Path, sibling)
	}
	return s
}

// keep adds the signature of a replica's reply.
func (p *Pending) keep(from group.ID, proof *clientwire.Proof) {
	if p.receipt == nil {
		p.receipt = new(Signed)
	}
	p.receipt.Signatures = append(p.receipt.Signatures, signatureOf(from, proof))
}

// signed returns the signatures of f+1 replicas that agree on an update's result, whose content has the given digest.
func (c *Client) signed(p *Pending, content [32]byte) *Signed {
	cfg, s := c.config(), p.receipt
	agreed, named := p.update.Agreed()
	all := slices.DeleteFunc(s.Signatures, func(s Signature) bool { return !agreed.Has(group.ID(s.Replica)) })
	*s = Signed{Cluster: cfg.Cluster, Client: c.id, Signatures: all[:c.enough()],
		Configuration: cfg.book.Reachable(cfg.source)}
	if named {
		s.Update = p.update.Payload
	}
	s.collection = c.beginCollection(p, content, s.Update)
	return s
}
