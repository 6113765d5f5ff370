package epochs

import (
	"slices"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/wire"
)

// handleEnding handles the part of an output that concerns the end of the epoch. It returns false after a crash.
func (r *replica) handleEnding(out *host.Output) bool {
	s, m := r.sim, r.machine
	s.checker.checkRefusals(r, out)
	if ending := out.Ending; ending != nil {
		if !s.write(m, func() { m.dir.ending = host.Ended{Epoch: r.epoch.Cluster.Epoch, Ending: *ending} }) {
			return false
		}
		s.checker.checkEnding(r, *ending)
	}
	if out.Fill {
		s.After(0, r.fill)
	}
	if out.Over {
		r.status.over = true
	}
	if out.Ending != nil || out.Over {
		r.wakeMember()
	}
	return true
}

// leave continues in the next epoch. Messages in flight may be lost.
func (r *replica) leave(next *epoch, d *reconfig.Document) {
	s, m := r.sim, r.machine
	m.handoff = r.startup.plan.Handoff(r.uncertain(), r.status.over && r.Settings.Ending == host.Ending{})
	m.Stop()
	r.Severed = s.Rand.IntN(2) == 0
	if m.after(next.before.Cluster.Epoch) == nil && !s.write(m, func() { m.extend(next, d) }) {
		return
	}
	if !s.write(m, func() { m.running = next }) {
		return
	}
	if m.ephemeral() {
		s.report.Ephemeral++
	}
	s.began(next)
	s.enter(m, next.first() != r.epoch.first()) // a reset restarts the process
}

// enter starts a machine's replica in its epoch, if it is a member. started says that the process starts too.
func (s *simulation) enter(m *machine, started bool) {
	if m.running.id(m) == 0 {
		s.Logf("%s has been removed", m)
		m.gone = true
		return
	}
	if !s.open(m, nil, started) {
		return
	}
	for _, u := range m.inFlight { // its session retries them
		m.submit(u)
	}
}

// fill submits an update that does nothing.
func (r *replica) fill() {
	if r.Ended || r.Passive {
		return
	}
	r.machine.submitOwn([]byte(host.Filler))
}

// submitOwn submits an update in the name of the machine.
func (m *machine) submitOwn(payload []byte) {
	u := wire.Update{Client: m.identity(), Seq: m.nextSeq(), Payload: payload}
	if m.inFlight = append(m.inFlight, u); len(m.inFlight) > 8 {
		m.inFlight = m.inFlight[1:]
	}
	m.submit(u)
}

// submit gives an update, or the members of a batch, to the machine's replica.
func (m *machine) submit(batch ...wire.Update) {
	r := m.replica
	if r == nil {
		return
	}
	for i := range batch {
		r.sim.resets.submitted(&batch[i])
	}
	if e := r.epoch; e.Wire.SignedUpdates {
		batch = slices.Clone(batch)
		key := slices.Repeat(batch[0].Client[:], 2) // kernel.Checksum uses only the public half
		if batch[0].Client == m.identity() {
			key = m.keyIn(e)
		}
		sign.SignBatch(e.Scheme, key, e.Cluster.ID, batch)
	}
	r.Give(core.Input{Submit: batch})
}

// restart starts a process in the newest epoch that its data directory knows.
func (s *simulation) restart(m *machine) {
	if m.replica != nil || m.gone {
		return
	}
	if s.resets != nil {
		s.resets.start(m)
		return
	}
	s.report.Starts++
	m.Reboot(s.Rand.IntN(2) == 0)
	if last := len(m.dir.begun) - 1; last >= 0 && m.dir.begun[last].Cluster.Epoch > m.running.Cluster.Epoch {
		m.running = m.dir.begun[last]
	}
	if slices.Contains(m.dir.begun, m.running) {
		s.began(m.running)
	}
	s.enter(m, true)
}
