package operator

import (
	"context"
	"crypto/ed25519"
	"errors"
	"net"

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

// askCheckpoint is asked by a reader that waits for a checkpoint with all updates so far.
const askCheckpoint = "checkpoint"

// Checkpointer is a Member that makes checkpoints on request.
type Checkpointer interface {
	// RequestCheckpoint has a checkpoint made if the peer of conn is a reader, and the replica's limits allow one now.
	// It does not wait.
	RequestCheckpoint(conn net.Conn) error
}

func (c *conversation) requestCheckpoint(a *answer) error {
	m, ok := c.member.(Checkpointer)
	if a.Unknown = !ok; !ok {
		return errors.New("this replica makes no checkpoints on request")
	}
	return m.RequestCheckpoint(c.conn)
}

// RequestCheckpoint asks the replica to have a checkpoint made. Success does not mean that one will be: ask again.
func (c *Conn) RequestCheckpoint(ctx context.Context) error {
	_, err := c.ask(ctx, &question{Ask: askCheckpoint}, smallFrame)
	return err
}
