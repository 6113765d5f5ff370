package cpu

import (
	"crypto/ed25519"
	"time"

	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/wire"
)

// Meter is a signature scheme that counts its operations. Package sign asks it for the same work as in a real replica:
// one signature for a batch, and no verification of a cached one.
type Meter struct {
	sign.Scheme
	replicas map[wire.ClientID]bool // by public key; other keys are clients'
	Counts
	taken Counts
}

// Counts are the signatures that were made, and those of replicas and of clients that were verified.
type Counts struct{ Signed, Verified, Clients int }

// Sign implements sign.Scheme.
func (m *Meter) Sign(key ed25519.PrivateKey, message []byte) wire.Signature {
	m.Signed++
	return m.Scheme.Sign(key, message)
}

// Verify implements sign.Scheme.
func (m *Meter) Verify(key ed25519.PublicKey, message []byte, sig *wire.Signature) bool {
	if m.replicas[wire.ClientID(key)] {
		m.Verified++
	} else {
		m.Clients++
	}
	return m.Scheme.Verify(key, message, sig)
}

// Take returns the CPU time that was used since the previous call.
func (m *Meter) Take(c *Costs) time.Duration {
	was := m.taken
	m.taken = m.Counts
	return c.Sign*time.Duration(m.Signed-was.Signed) + c.Verify*time.Duration(m.Clients-was.Clients) +
		c.VerifyReplica*time.Duration(m.Verified-was.Verified)
}

// Reset sets the counts to zero.
func (m *Meter) Reset() { m.Counts, m.taken = Counts{}, Counts{} }
