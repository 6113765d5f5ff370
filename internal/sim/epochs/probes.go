package epochs

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// probe is an update that a correct member of a stable cluster must execute within the bound.
type probe struct {
	by *machine
	at clock.Instant
}

// bound returns the latency bound of the last epoch.
func (c *checker) bound() time.Duration {
	p, e := c.sim.plan, c.sim.newest
	settings := bound.SettingsOf(e.Shared.CoreConfig(driver.LocalSettings(1, p.node, e.Cluster)))
	return check.AfterFaults(settings, bound.Delays{Bounded: p.net.LatencyMax, Timely: p.net.TimelyMax, Commit: p.commit})
}

// leaveGrace is membership.Self.Grace.
func (r *replica) leaveGrace() time.Duration {
	settings := bound.SettingsOf(r.epoch.Shared.CoreConfig(r.Settings))
	return bound.Published(settings, 2*r.sim.plan.net.TimelyMax).LeaveGrace()
}

// probeAll submits probes, and reports whether every correct member has executed its own within the bound.
func (c *checker) probeAll() bool {
	s := c.sim
	// The updates go straight to the cores, so they are lost if an epoch has ended between two calls.
	if c.probes == nil || c.probedIn != nil && c.probedIn != s.newest {
		c.probes, c.probedIn = map[check.UpdateKey]*probe{}, s.newest
		for _, m := range s.newest.machines {
			if !m.Byzantine() && !m.gone {
				m.sendProbe(func(key check.UpdateKey) { c.probes[key] = &probe{m, s.Now} })
			}
		}
	}
	for key, p := range c.probes {
		if took := s.Now.Sub(p.at); took > c.bound() {
			s.Fatalf("%s has accepted update %d but not executed it for %v; the bound is %v", p.by, key.Seq, took,
				c.bound())
			break
		}
	}
	return len(c.probes) == 0
}

// sendProbe registers an update that tests the machine's replica, and submits it.
func (m *machine) sendProbe(register func(check.UpdateKey)) {
	u := wire.Update{Client: kernel.ClientID(probeClients + int(m.Number)), Seq: uint64(m.sim.Calendar()) / 1000,
		Payload: []byte("works")}
	register(check.KeyOf(&u))
	m.sim.report.Accepted++
	m.submit(u)
}

// finishProbes checks the replica's own probes in an ordinal.
func (c *checker) finishProbes(r *replica, d *effect.Delivery) {
	for i := 0; i < len(d.Updates) && len(c.probes) > 0; i++ {
		key := check.KeyOf(&d.Updates[i])
		if p := c.probes[key]; p != nil && p.by == r.machine {
			c.finishProbe(r, key, p)
		}
	}
}

// finishProbe checks the latency of an executed probe.
func (c *checker) finishProbe(r *replica, key check.UpdateKey, p *probe) {
	delete(c.probes, key)
	report, took, bound := &c.sim.report, c.sim.Now.Sub(p.at), c.bound()
	if c.onProbe != nil {
		c.onProbe(key, took)
	}
	if took > bound {
		c.sim.Fatalf("%s executes an update after %v; the bound is %v", r, took, bound)
	}
	if report.Held++; report.Bound == 0 || float64(took)/float64(bound) > float64(report.Took)/float64(report.Bound) {
		report.Took, report.Bound = took, bound
	}
}
