package topology

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"

	"github.com/primebft/prime/internal/conf/reconfig"
)

const domainTopology = "prime-topology-v1\x00"

// statement is what operators sign: all of it. Whoever reads the same values has the same statement, however
// they are written.
func (t *Topology) statement() []byte {
	b := append([]byte(domainTopology), t.Network[:]...)
	u64 := func(n int64) { b = binary.LittleEndian.AppendUint64(b, uint64(n)) }
	str := func(s string) { u64(int64(len(s))); b = append(b, s...) }
	u64(int64(t.Serial))
	str(t.Name)
	u64(int64(len(t.Sites)))
	for _, s := range t.Sites {
		str(s.Name)
		u64(int64(len(s.Replicas)))
		for _, r := range s.Replicas {
			u64(int64(r))
		}
	}
	u64(int64(len(t.Nodes)))
	for _, n := range t.Nodes {
		u64(int64(n.ID))
		str(n.Site)
		str(string(n.PublicKey))
		u64(int64(len(n.Addresses)))
		for _, a := range n.Addresses {
			str(a)
		}
	}
	u64(int64(len(t.Links)))
	for _, l := range t.Links {
		u64(int64(l.A))
		u64(int64(l.B))
		u64(int64(l.Least))
		u64(l.Rate)
	}
	return b
}

// Digest names the topology. Signatures make no difference to it.
func (t *Topology) Digest() [32]byte { return sha256.Sum256(t.statement()) }

// Sign adds an operator's signature, unless it is there.
func (t *Topology) Sign(key ed25519.PrivateKey) { t.Signatures.Sign(key, t.statement()) }

// Revise prepares a topology that may have been edited for more signatures: those of what it was before go, and
// then it gets the next serial. It reports whether it has.
func (t *Topology) Revise() bool {
	if t.Signatures.Fit(t.statement()) {
		return false
	}
	t.Signatures = nil
	t.Serial++
	return true
}

// Outlived reports whether the topology is signed, but by somebody who is no operator any more.
func (t *Topology) Outlived(operators reconfig.Operators) bool {
	return t.Signatures.Outlived(t.statement(), operators)
}

// CheckSignatures demands the signatures of enough operators, and no others.
func (t *Topology) CheckSignatures(operators reconfig.Operators) error {
	return t.Signatures.Check("signature", t.statement(), operators)
}
