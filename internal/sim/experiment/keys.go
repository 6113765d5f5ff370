package experiment

import (
	"crypto/ed25519"
	"time"

	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/wire"
)

// keyWork is how often a replica of an experiment has used keys.
type keyWork struct {
	signed   int // signatures made
	verified int // signatures of replicas
	clients  int // signatures of clients
}

// since is what has been done since before.
func (w keyWork) since(before keyWork) keyWork {
	return keyWork{w.signed - before.signed, w.verified - before.verified, w.clients - before.clients}
}

// ofKeys is the time that a processor needs for it.
func (c *Costs) ofKeys(w keyWork) time.Duration {
	replica := c.VerifyReplica
	if replica == 0 {
		replica = c.Verify
	}
	return c.Sign*time.Duration(w.signed) + replica*time.Duration(w.verified) + c.Verify*time.Duration(w.clients)
}

// counting is a scheme that counts what package sign asks of it. So an experiment has the signatures of real
// replicas: one for a batch, and none for what is remembered.
type counting struct {
	sign.Scheme
	replicas map[wire.ClientID]bool // by public key; others are clients
	done     *keyWork
}

// Sign implements sign.Scheme.
func (c counting) Sign(key ed25519.PrivateKey, message []byte) wire.Signature {
	c.done.signed++
	return c.Scheme.Sign(key, message)
}

// Verify implements sign.Scheme.
func (c counting) Verify(key ed25519.PublicKey, message []byte, sig *wire.Signature) bool {
	if c.replicas[wire.ClientID(key)] {
		c.done.verified++
	} else {
		c.done.clients++
	}
	return c.Scheme.Verify(key, message, sig)
}

// Meter is a signature scheme that measures its own CPU time, for other simulations with this cost model. It counts
// every verification as that of a replica's signature.
type Meter struct {
	sign.Scheme
	work keyWork
}

// NewMeter wraps a scheme.
func NewMeter(s sign.Scheme) *Meter {
	m := &Meter{}
	m.Scheme = counting{Scheme: s, done: &m.work}
	return m
}

// Take returns the CPU time that was used since the previous call.
func (m *Meter) Take(c *Costs) time.Duration {
	work := keyWork{signed: m.work.signed, verified: m.work.clients}
	m.work = keyWork{}
	return c.ofKeys(work)
}
