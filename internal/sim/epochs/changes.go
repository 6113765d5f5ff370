package epochs

import (
	"cmp"
	"errors"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// This file models reconfig.Chain, the history of changes in a data directory. A step of a Member continues after its
// machine has crashed in a write, so the methods refuse further writes while the machine is down.

// After implements membership.Changes.
func (m *machine) After(epoch uint32) (all []*reconfig.Document) {
	for _, e := range m.dir.begun {
		if e.Cluster.Epoch > epoch {
			all = append(all, cmp.Or(m.dir.completions[e], e.document))
		}
	}
	return all
}

// served is After without the unconfirmed changes.
func (m *machine) served(after uint32) []*reconfig.Document {
	return slices.DeleteFunc(m.After(after), func(d *reconfig.Document) bool {
		return slices.ContainsFunc(m.dir.unserved, func(e *epoch) bool { return e.Cluster.Epoch == d.Change.Epoch })
	})
}

// Keep implements membership.Changes.
func (m *machine) Keep(d *reconfig.Document) error {
	next, err := m.sim.epochOf(d)
	if err != nil {
		return err
	}
	r := m.replica
	err = m.store(func() { m.dir.voted = append(m.dir.voted, next) })
	if err == nil {
		m.sim.After(0, func() { r.Step(r.Host.Learned) })
	}
	return err
}

// Begin implements membership.Changes.
func (m *machine) Begin(d *reconfig.Document) error {
	next, err := m.sim.epochOf(d)
	if err != nil {
		return err
	}
	if slices.Contains(m.dir.begun, next) {
		if d.Completed() && m.dir.completions[next] == nil {
			return m.store(func() { m.dir.addCompletion(next, d) })
		}
		return nil
	}
	if last := len(m.dir.begun) - 1; last >= 0 && m.dir.begun[last].Cluster.Epoch >= next.Cluster.Epoch {
		return errors.New("another change has begun the epoch")
	}
	return m.store(func() { m.extend(next, d) })
}

// store is simulation.write for a running replica.
func (m *machine) store(put func()) error {
	if m.replica == nil {
		return errPowerLoss
	}
	survived := m.sim.write(m, put)
	if !survived {
		return errPowerLoss
	}
	return nil
}

// Bridge implements membership.Changes.
func (m *machine) Bridge(unconfirmed []*reconfig.Document) {
	m.bridge = slices.Clone(unconfirmed)
	for _, d := range unconfirmed {
		if _, err := m.sim.epochOf(d); err != nil {
			m.sim.Fatalf("%s keeps an invalid reconfiguration: %v", m, err)
		}
	}
}

// Skip implements membership.Changes.
func (m *machine) Skip(_ *config.Cluster, to *reconfig.Document, kept uint64) {
	next, err := m.sim.epochOf(to)
	if err != nil {
		m.sim.Fatalf("%s skips to an invalid reconfiguration: %v", m, err)
	} else if r := m.replica; r != nil {
		m.sim.Logf("%s: %s skips to epoch %d", m, r, next.Cluster.Epoch)
		m.sim.checker.checkSkip(r, next, kept)
		m.skip, m.bridge = next, nil
	}
}

// extend stores d, the confirmed change that begins next, after the unconfirmed ones that lead to it. After Skip, d
// replaces the history.
func (m *machine) extend(next *epoch, d *reconfig.Document) {
	if n := len(m.bridge); n > 0 && m.bridge[n-1].Change.Epoch+1 == next.Cluster.Epoch {
		for _, unconfirmed := range m.bridge {
			e := m.sim.epochWith(unconfirmed.Digest())
			m.appendChange(e, unconfirmed)
			m.dir.unserved = append(m.dir.unserved, e)
		}
	}
	m.bridge = nil
	if m.skip == next {
		m.dir.prune(next.before.Cluster.Epoch)
		m.dir.skippedTo = next
	} else {
		m.signRoster(next)
	}
	m.appendChange(next, d)
	if rs := m.sim.resets; rs != nil {
		rs.began(next)
	}
}

// appendChange adds d, which begins e, to the history. A gap is a violation.
func (m *machine) appendChange(e *epoch, d *reconfig.Document) {
	if n := len(m.dir.begun); n > 0 && m.dir.begun[n-1].Cluster.Epoch+1 != e.Cluster.Epoch {
		m.sim.Fatalf("%s stores epoch %d after epoch %d without a skip", m, e.Cluster.Epoch, m.dir.begun[n-1].Cluster.Epoch)
	}
	m.dir.begun = append(m.dir.begun, e)
	m.dir.addCompletion(e, d)
}

// addCompletion stores the completion of the change that begins e, if the given copy has one.
func (d *dataDir) addCompletion(e *epoch, change *reconfig.Document) {
	if change.Completed() {
		d.completions[e] = e.document.WithCompletion(change.Completion())
	}
}

// prune removes the changes up to an epoch, as a replica does when its history reaches the size limit.
func (d *dataDir) prune(upTo uint32) {
	old := func(e *epoch) bool { return e.Cluster.Epoch <= upTo }
	d.begun, d.voted = slices.DeleteFunc(d.begun, old), slices.DeleteFunc(d.voted, old)
}
