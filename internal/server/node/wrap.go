package node

import (
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Wrap wraps the core of a replica after its log has been replayed. Attacks and tests use it.
type Wrap func(WrapContext, core.Machine) core.Machine

// WrapContext describes the replica to a Wrap, and lets that sign with the replica's key.
type WrapContext struct {
	Self         group.ID
	Group        group.Group
	Incarnations []uint32
	Limits       core.Limits
	Retransmit   time.Duration
	// Sign signs a message. Only the goroutine that steps the machine may call it.
	Sign func(wire.Message) *wire.Envelope
	// Twin returns a second, empty core of this replica; nil if none can be created.
	Twin func() core.Machine
	// Valid reports whether peers accept a client's batch in a request of this replica.
	Valid func(wire.Batch) bool
}

// bindWrap supplies a Wrap, which may be nil, with its context.
func bindWrap(wrap Wrap, cfg config.Config, shared *host.Shared, local host.Local, k keys,
	verifier *sign.Verifier) (func(core.Machine) core.Machine, error) {
	if wrap == nil {
		return nil, nil
	}
	signer, err := k.signer(cfg) // that of the egress belongs to its goroutine
	c := shared.CoreConfig(local)
	w := WrapContext{
		Self: local.Self, Group: c.Group, Incarnations: c.Incarnations, Limits: c.Limits, Retransmit: c.Timing.Retransmit,
		Sign: func(m wire.Message) *wire.Envelope {
			env := wire.NewEnvelope(k.ring.Header(local.Self), signer.Complete(m))
			cachingSigner{signer, verifier}.Sign([]*wire.Envelope{env})
			return env
		},
		Valid: func(b wire.Batch) bool { return verifier.VerifyBatch(local.Self, b) == nil },
		Twin: func() core.Machine {
			twin, err := shared.NewCore(local)
			if err != nil {
				return nil
			}
			return twin
		},
	}
	return func(m core.Machine) core.Machine { return wrap(w, m) }, err
}
