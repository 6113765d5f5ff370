// Package byzantine makes a running replica execute the simulator's attacks. prime lab and package primetest use it.
package byzantine

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/attack"
)

// Switch selects the behaviour of one replica, in all its epochs. The zero value selects correct behaviour. It is safe
// for concurrent use.
type Switch struct{ selected atomic.Pointer[selection] }

type selection struct {
	behaviour attack.Behaviour
	allies    group.Set
}

// Set takes effect at the replica's next step. The zero Behaviour ends an attack. allies are the faulty replicas.
func (s *Switch) Set(b attack.Behaviour, allies group.Set) { s.selected.Store(&selection{b, allies}) }

// Wrap is a node.Wrap that puts a replica's core under the control of the switch.
func (s *Switch) Wrap(seat node.WrapContext, inner core.Machine) core.Machine {
	return &machine{Machine: inner, inner: inner, control: s, host: attack.Host{
		Self: seat.Self, Group: seat.Group, Incarnations: seat.Incarnations, Limits: seat.Limits, Sign: seat.Sign,
		Twin: seat.Twin, Pause: seat.Retransmit/4 + time.Millisecond,
		Rand: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
	}}
}

// machine is the core, or the core inside an attack.
type machine struct {
	core.Machine
	inner   core.Machine
	control *Switch
	host    attack.Host
	current *selection
}

// Step implements core.Machine.
func (m *machine) Step(now clock.Instant, in core.Input, out *effect.Output) {
	if s := m.control.selected.Load(); s != m.current {
		m.Machine, m.current = m.inner, s
		m.host.Allies = s.allies.Intersect(m.host.Group.Others(m.host.Self))
		if s.behaviour.Wrap != nil {
			m.Machine = s.behaviour.Wrap(&m.host, m.inner)
		}
	}
	m.Machine.Step(now, in, out)
}
