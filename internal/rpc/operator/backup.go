package operator

import (
	"context"
	"crypto/ed25519"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// askAttest is what whoever takes a backup asks (docs/adr/0051-backups.md).
const askAttest = "attest"

// Attester is a Member that vouches for backups.
type Attester interface {
	Member
	// Attest signs that the checkpoint of an ordinal is stable, if the replica has it. Strangers ask.
	Attest(ordinal uint64) Attested
}

// Attested is what a replica says of a checkpoint.
type Attested struct {
	// Snapshots says that the replica's checkpoints have the state of its application. Otherwise it signs none.
	Snapshots bool          `json:"snapshots"`
	Form      reconfig.Form `json:"form,omitzero"`
	// Signature is under a reconfig.Attestation; nil if the replica has no such checkpoint that is stable.
	Signature []byte `json:"signature,omitempty"`
}

// attest answers what concerns backups; false if the question is another one.
func (q *question) attest(m Member, a *answer) (mine bool) {
	attester, ok := m.(Attester)
	if !ok || q.Ask != askAttest {
		return false
	}
	said := attester.Attest(q.Ordinal)
	a.Attested = &said
	return true
}

// Attest asks for the replica's signature under the checkpoint of an ordinal. Whether that is one,
// reconfig.Attestation.Signed says.
func (c *Conn) Attest(ctx context.Context, ordinal uint64) (Attested, error) {
	a, err := c.ask(ctx, &question{Ask: askAttest, Ordinal: ordinal}, smallFrame)
	if err != nil {
		return Attested{}, err
	}
	if a.Attested == nil || len(a.Attested.Signature) != 0 && len(a.Attested.Signature) != ed25519.SignatureSize {
		return Attested{}, errNoAnswer
	}
	return *a.Attested, nil
}
