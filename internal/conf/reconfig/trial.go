package reconfig

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
)

const domainTrial = "prime-trial-v1\x00"

// TrialRequest is one operator's request to try the migration of a change that has not been signed yet. Unlike the
// signed change, it does not let a Byzantine replica commit anything if the operator then declines.
type TrialRequest struct {
	Version   int    `json:"application_version"`
	Rules     int    `json:"rules"`
	Until     int64  `json:"until"` // agreed time, in Unix nanoseconds
	Operator  []byte `json:"operator"`
	Signature []byte `json:"signature"`
}

func (r *TrialRequest) statement(cluster [32]byte) []byte {
	b := append([]byte(domainTrial), cluster[:]...)
	for _, n := range []int64{int64(r.Version), int64(r.Rules), r.Until} {
		b = binary.LittleEndian.AppendUint64(b, uint64(n))
	}
	return b
}

// Digest identifies the request.
func (r *TrialRequest) Digest(cluster [32]byte) [32]byte { return sha256.Sum256(r.statement(cluster)) }

// Sign sets the operator and the signature.
func (r *TrialRequest) Sign(cluster [32]byte, s Signer) error {
	signed, err := s.sign(r.statement(cluster))
	r.Operator, r.Signature = signed.operator, signed.signature
	return err
}

// Check verifies that one of the operators has signed the request for this cluster.
func (r *TrialRequest) Check(cluster [32]byte, operators Operators) error {
	key := ed25519.PublicKey(r.Operator)
	if !slices.ContainsFunc(operators.Keys, func(k ed25519.PublicKey) bool { return k.Equal(key) }) ||
		!ed25519.Verify(key, r.statement(cluster), r.Signature) {
		return errors.New("the request for a trial lacks an operator's signature")
	}
	return nil
}
