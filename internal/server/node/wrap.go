package node

import (
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Wrap puts something around the machine of a replica before it runs.
type Wrap func(WrapContext, core.Machine) core.Machine

// WrapContext is what whoever wraps a replica's machine is told: where it sits, and how to speak in its name, and in no
// other.
type WrapContext struct {
	Self         group.ID
	Group        group.Group
	Incarnations []uint32
	Limits       core.Limits
	Retransmit   time.Duration
	// Sign makes a signed message of this replica. It is for the goroutine that steps the machine alone.
	Sign func(wire.Message) *wire.Envelope
	// Twin makes a second machine of this replica that has seen nothing; nil if there cannot be one.
	Twin func() core.Machine
}

func (n *Node) seat(l host.Local, s *sign.Signer) WrapContext {
	c := n.shared.CoreConfig(l)
	sign, header := n.signing(s), n.keyring.Header(n.self)
	return WrapContext{
		Self: n.self, Group: c.Group, Incarnations: c.Incarnations, Limits: c.Limits, Retransmit: c.Timing.Retransmit,
		Sign: func(m wire.Message) *wire.Envelope {
			env := wire.NewEnvelope(header, s.Complete(m))
			sign([]*wire.Envelope{env})
			return env
		},
		Twin: func() core.Machine {
			twin, err := n.shared.NewCore(l)
			if err != nil {
				return nil
			}
			return twin
		},
	}
}
