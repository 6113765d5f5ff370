package cluster

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// outages are the faults that all modes inject. Each impairs one correct machine for the given time.
var outages = []func(m *Machine, d time.Duration){
	crash,
}

func crash(m *Machine, d time.Duration) { m.Replica.mode.Crash(d) }

// Outage injects one of the outages, unless the machine is down or Byzantine.
func (m *Machine) Outage(d time.Duration) {
	if !m.Up() || m.Byzantine() {
		return
	}
	c := m.Cluster
	which := Stream(c.Seed, uint64(c.Now)).IntN(len(outages))
	c.Logf("%s has an outage of %v (outages[%d])", m, d, which)
	if outages[which](m, d); m.Up() {
		m.impair(d)
	}
}

// Suspend pauses the machine and its monotonic clock, but not its wall clock.
func (m *Machine) Suspend(d time.Duration) {
	if now := m.Cluster.Now; m.suspendedUntil <= now {
		m.suspendedUntil = now.Add(d)
		m.Replica.Offset += clock.Instant(d)
		m.Replica.Armed = clock.Never
		m.impair(d)
	}
}

// impair makes the machine count as unavailable for some time, or until it stops.
func (m *Machine) impair(d time.Duration) {
	until, stops := m.Cluster.Now.Add(d), m.Stats.Stops
	if until <= m.impairedUntil {
		return
	}
	m.impairedUntil = until
	m.Replica.mode.OnImpaired(d)
	m.Cluster.At(until, func() {
		if m.Stats.Stops == stops {
			m.Replica.mode.OnRepaired()
			m.Replica.Arm()
		}
	})
}
