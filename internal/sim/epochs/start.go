package epochs

import (
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/storage/file"
)

// A simulated replica starts an epoch by the plan of membership.Start, as a real one does.

// lossRecord is a directory's record of a loss, with the new key.
type lossRecord struct {
	membership.Loss
	key int // in machine.keys
}

// recordLoss records a loss, and creates the new key.
func (m *machine) recordLoss(l membership.Loss) {
	m.dir.loss = &lossRecord{l, len(m.keys)}
	m.keys = append(m.keys, m.deriveKey(len(m.keys)))
}

// situation describes a machine to membership.Start.
func (m *machine) situation() membership.Situation {
	e := m.running
	now := membership.Situation{Setup: membership.SetupOf(&config.Config{Cluster: e.Cluster, Node: m.Node}),
		Directory: membership.Directory{Marked: m.dir.marked, Copied: m.dir.copied, New: !m.dir.blank && !m.dir.admitted}}
	now.HasKey, now.Durable = m.hasKey(e), now.Durable && !now.Resets
	now.Pledged = e.document != nil && m.pledged == e.change
	switch {
	case m.dir.marked == 0:
	case now.Durable:
		now.Marker = membership.DurableMarker
	default:
		now.Marker = membership.EphemeralMarker
	}
	if m.isRenewed(e) {
		now.Rotation = membership.RotationGranted
	} else if m.dir.loss != nil {
		now.Rotation, now.Loss = membership.RotationPending, m.dir.loss.Loss
	}
	return now
}

// mayNeedKey reports whether a machine's replica needs a new key, or may need one.
func (m *machine) mayNeedKey() bool {
	return m.dir.loss != nil || m.dir.blank || m.dir.copied || m.dir.unmounted != nil
}

// hasKey reports whether the data directory has the session key of an epoch.
func (m *machine) hasKey(e *epoch) bool { return !m.dir.identityOnly || m.isRenewed(e) }

// isRenewed reports whether an epoch has the key of the directory's loss record.
func (m *machine) isRenewed(e *epoch) bool {
	return m.dir.loss != nil && m.keyIn(e).Equal(m.keys[m.dir.loss.key])
}

// open starts a machine's replica in the epoch of its data directory. from is the state of a Byzantine replica. started
// says that the process starts too. It returns false after a violation.
func (s *simulation) open(m *machine, from *driver.Checkpoint, started bool) bool {
	if started {
		m.process = process{}
		m.StartProcess(m.Node.Queues)
		if s.resets != nil {
			s.resets.startProcess(m)
		}
	}
	if slices.Contains(m.dir.begun, m.running) {
		m.dir.noOperators = false // the change that began the epoch names them
	}
	err := s.startReplica(m, from)
	if err != nil {
		s.Fatalf("%s cannot start in epoch %d: %v", m, m.running.Cluster.Epoch, err)
	}
	return err == nil
}

// startReplica creates a machine's correct or Byzantine replica, and starts it.
func (s *simulation) startReplica(m *machine, from *driver.Checkpoint) (err error) {
	e := m.running
	r := &replica{sim: s, machine: m, epoch: e}
	if r.Replica, err = m.NewReplica(e.Epoch, m.keyIn(e), r); err != nil {
		return err
	}
	r.Settings.Seed[0], r.Settings.Seed[1], r.Offset = byte(m.Number), byte(e.Cluster.Epoch), s.Now
	m.replica = r
	if m.Byzantine() {
		return s.corrupt(r, from)
	}
	if err := r.newMember(); err != nil {
		return err
	}
	if err = r.start(membership.LogUntried); errors.Is(err, host.ErrNoLog) {
		s.Logf("%s: %s does not find its log", m, r)
		return r.start(membership.LogMissing)
	}
	return err
}

// start makes the plan of a replica and carries it out.
func (r *replica) start(log membership.Log) error {
	m, now := r.machine, r.machine.situation()
	now.Previous, now.Log = m.handoff, log
	r.startup.plan = membership.Start(now)
	p := &r.startup.plan
	if p.Refusal != membership.NotRefused || p.Survey != membership.NoSurvey {
		return fmt.Errorf("%+v leads to %+v", now, *p)
	}
	if p.Record != membership.NoCause {
		m.recordLoss(p.Loss)
	}
	if p.Settle {
		m.dir.copied = false
	}
	if p.FinishRotation {
		m.dir.loss, m.dir.identityOnly, m.dir.blank, m.dir.admitted = nil, false, false, false
	}
	if p.Role != membership.Signs {
		return r.mute()
	}
	if err := r.replay(now.Begun()); err != nil {
		return err
	}
	if p.MarkEarly && !r.sim.write(m, r.writeMarker) {
		return nil
	}
	if p.Withdraw && !p.Blank {
		m.dir.loss = nil
	}
	r.beginCheck()
	return nil
}

// beginCheck lets the replica ask its peers, or take part at once if its plan needs no check.
func (r *replica) beginCheck() {
	r.startup.check = r.startup.plan.CheckFor(r.emptyLog())
	if r.startup.check == membership.NoCheck || r.sim.options.Amnesia {
		r.activate()
		return
	}
	r.Passive = true
	r.wakeMember()
}

// emptyLog reports whether the replica has no log, or one without any step.
func (r *replica) emptyLog() bool {
	if r.Last == clock.Never {
		return true
	}
	e := r.Log.Extent()
	return r.Settings.Log.Start.Ordinal == 0 && e.Next-e.First <= 1
}

func (r *replica) writeMarker() {
	r.machine.dir.marked, r.machine.dir.copied = r.epoch.Cluster.Epoch, false
}

// uncertain reports whether the replica suspects state loss, or has detected it.
func (r *replica) uncertain() bool {
	return r.startup.check == membership.FullCheck || r.startup.forgot
}

// mute starts a replica that takes part in nothing.
func (r *replica) mute() error {
	r.Passive, r.startup.silent = true, true
	r.Settings.Began, r.Settings.Ending = 0, host.Ending{}
	r.wakeMember()
	return r.Start()
}

// replay creates the host of a replica, from its log if it has one. begun says that the log must exist.
func (r *replica) replay(begun bool) error {
	m := r.machine
	if r.loadEnding(); m.ephemeral() || r.sim.resets != nil {
		return r.Start()
	}
	o := file.Options{SegmentBytes: 256 << 10, Disk: m.Disk, MaxBytes: 64 << 20, Salt: r.epoch.Cluster.Epoch}
	return r.Recover(walDir(r.epoch), o, begun)
}

// loadEnding adds the stored beginning and end of the epoch to the replica's settings.
func (r *replica) loadEnding() {
	m, l := r.machine, &r.Settings
	l.Changes, l.Began = m, m.dir.ending.Before(r.epoch.Cluster.Epoch)
	if d := r.epoch.Forced; d != nil {
		l.Began = d.Change.Survivors.Ordinal
	}
	if m.dir.ending.Epoch == r.epoch.Cluster.Epoch {
		l.Ending = m.dir.ending.Ending
	}
}

// activate lets a replica take part, after its replay and its check for lost state.
func (r *replica) activate() {
	s, m := r.sim, r.machine
	r.startup.check, r.Passive = membership.NoCheck, false
	admit := func() {
		r.writeMarker()
		m.dir.blank, m.dir.admitted = false, true
		if r.startup.plan.Withdraw {
			m.dir.loss = nil
		}
	}
	if m.dir.blank && m.dir.loss == nil && s.resets == nil {
		s.Fatalf("%s has lost its disk, and signs with its old key", r)
	}
	if (!r.startup.plan.MarkEarly || !m.dir.admitted) && !s.write(m, admit) {
		return
	}
	if r.Resume(); !r.Ended {
		r.begin()
		r.wakeMember()
		s.After(s.plan.look, r.refill)
	}
}

// memory returns the input of the check for lost state.
func (r *replica) memory() host.Memory {
	status := r.Host.Core().Status()
	memory := host.Memory{Self: r.ID, Group: r.epoch.Group, At: r.Host.Position(&status), Blank: r.emptyLog()}
	if r.Last != clock.Never {
		memory.Said = status.Heard[r.ID.Index()]
	}
	return r.startup.plan.Memory(r.startup.check, memory)
}

// finishCheck acts on the result of the check for lost state.
func (r *replica) finishCheck(v host.Verdict) {
	if v == host.Forgotten {
		if r.startup.check == membership.BoundedCheck { // every simulated copy is recognizable as one
			r.sim.Fatalf("%s has an intact directory, and concludes that it was rolled back", r)
		}
		r.machine.recordLoss(membership.Loss{Epoch: r.epoch.Cluster.Epoch})
		r.startup.forgot = true
		r.wakeMember()
		return
	}
	r.sim.absence.checkResume(r)
	if m := r.machine; m.dir.copied && m.dir.admitted && r.epoch.Group.K() == 0 {
		m.Forgetful = r.Epoch // it is one of the f there: see host.Memory
	}
	if status := r.Host.Core().Status(); r.startup.check == membership.FullCheck {
		r.startup.since = &host.Certainty{Sure: v == host.Complete, View: status.View, Executed: status.Executed,
			Heard: status.Heard}
	}
	r.activate()
}

// refill submits another filler until the last checkpoint is due: one may have been lost.
func (r *replica) refill() {
	if r.Ended {
		return
	}
	r.sim.After(r.sim.plan.look, r.refill)
	if ending := r.Host.Ending(); ending.Decided != 0 && ending.Cut == 0 {
		r.fill()
	}
}
