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

// promise is a directory's record of a loss, with the new key.
type promise struct {
	membership.Loss
	key int // in site.keys
}

// recordLoss records a loss, and creates the new key.
func (s *site) recordLoss(l membership.Loss) {
	s.promise = &promise{l, len(s.keys)}
	s.keys = append(s.keys, s.seeded(len(s.keys)))
}

// situation describes a machine to membership.Start.
func (s *site) situation() membership.Situation {
	r := s.running
	now := membership.Situation{Setup: membership.SetupOf(&config.Config{Cluster: r.Cluster, Node: s.Node}),
		Directory: membership.Directory{Marked: s.marked, Copied: s.copied, New: !s.blank && !s.admitted}}
	now.HasKey, now.Durable = s.speaks(r), now.Durable && !now.Resets
	now.Pledged = r.document != nil && s.pledged == r.change
	switch {
	case s.marked == 0:
	case now.Durable:
		now.Marker = membership.DurableMarker
	default:
		now.Marker = membership.EphemeralMarker
	}
	if s.isRenewed(r) {
		now.Rotation = membership.RotationGranted
	} else if s.promise != nil {
		now.Rotation, now.Loss = membership.RotationPending, s.promise.Loss
	}
	return now
}

// isIll reports whether a machine's replica needs a new key, or may need one.
func (s *site) isIll() bool { return s.promise != nil || s.blank || s.copied || s.late != nil }

// speaks reports whether the folder has the key with which the replica signs in an epoch.
func (s *site) speaks(r *reign) bool { return !s.bare || s.isRenewed(r) }

// isRenewed reports whether an epoch has the key that the folder promises.
func (s *site) isRenewed(r *reign) bool {
	return s.promise != nil && s.keyIn(r).Equal(s.keys[s.promise.key])
}

// open starts the replica of a machine in the epoch that its folder says. from is the state of a liar; started: the
// process begins, and not the next epoch alone.
func (y *dynasty) open(s *site, from *driver.Checkpoint, started bool) error {
	if y.anew != nil {
		y.anew.open(s, started)
	}
	if slices.Contains(s.begun, s.running) {
		s.stranger = false // the change that began the epoch names them
	}
	t, err := y.newTerm(s, started)
	if err != nil {
		return err
	}
	s.term = t
	if s.Byzantine() {
		return y.corrupt(t, from)
	}
	if err := t.newMember(); err != nil {
		return err
	}
	if started {
		s.handoff = membership.Handoff{}
	}
	if err = t.start(membership.LogUntried); errors.Is(err, host.ErrNoLog) {
		y.Logf("%s: %s does not find its log", s, t)
		return t.start(membership.LogMissing)
	}
	return err
}

// start makes the plan of a replica and carries it out.
func (t *term) start(log membership.Log) error {
	s, now := t.site, t.site.situation()
	now.Previous, now.Log = s.handoff, log
	t.plan = membership.Start(now)
	p := &t.plan
	if p.Refusal != membership.NotRefused || p.Survey != membership.NoSurvey {
		return fmt.Errorf("%+v leads to %+v", now, *p)
	}
	if p.Record != membership.NoCause {
		s.recordLoss(p.Loss)
	}
	if p.Settle {
		s.copied = false
	}
	if p.FinishRotation {
		s.promise, s.bare, s.blank, s.admitted = nil, false, false, false
	}
	if p.Role != membership.Signs {
		return t.mute()
	}
	if err := t.replay(now.Begun()); err != nil {
		return err
	}
	if p.MarkEarly && !t.world.writes(s, t.writeMarker) {
		return nil
	}
	if p.Withdraw {
		s.promise = nil
	}
	t.beginCheck()
	return nil
}

// beginCheck lets the replica ask its peers, or take part at once if its plan needs no check.
func (t *term) beginCheck() {
	if t.check = t.plan.CheckFor(t.emptyLog()); t.check == membership.NoCheck || t.world.options.Amnesia {
		t.relive()
		return
	}
	t.Passive = true
	t.lives()
}

// emptyLog reports whether the replica has no log, or one without any step.
func (t *term) emptyLog() bool {
	if t.Last == clock.Never {
		return true
	}
	e := t.Log.Extent()
	return t.Settings.Log.Start.Ordinal == 0 && e.Next-e.First <= 1
}

func (t *term) writeMarker() { t.site.marked, t.site.copied = t.reign.Cluster.Epoch, false }

// uncertain reports whether the replica suspects state loss, or has detected it.
func (t *term) uncertain() bool { return t.check == membership.FullCheck || t.forgot }

// mute starts a replica that takes part in nothing.
func (t *term) mute() error {
	t.Passive, t.silent = true, true
	t.Settings.Began, t.Settings.Ending = 0, host.Ending{}
	t.lives()
	return t.Start()
}

// replay creates the host of a replica, from its log if it has one. begun says that the log must exist.
func (t *term) replay(begun bool) error {
	s := t.site
	if t.recollect(); s.ephemeral() || t.world.anew != nil {
		return t.Start()
	}
	o := file.Options{SegmentBytes: 256 << 10, Disk: s.Disk, MaxBytes: 64 << 20, Salt: t.reign.Cluster.Epoch}
	return t.Recover(journalOf(t.reign), o, begun)
}

// recollect adds to a replica's settings what its machine knows of the beginning and the end of the epoch.
func (t *term) recollect() {
	s, l := t.site, &t.Settings
	l.Changes, l.Began = s, s.ending.Before(t.reign.Cluster.Epoch)
	if d := t.reign.Forced; d != nil {
		l.Began = d.Change.Survivors.Ordinal
	}
	if s.ending.Epoch == t.reign.Cluster.Epoch {
		l.Ending = s.ending.Ending
	}
}

// relive lets a replica take part, after what it has replayed, if anything.
func (t *term) relive() {
	y, s := t.world, t.site
	t.check, t.Passive = membership.NoCheck, false
	admit := func() {
		t.writeMarker()
		s.blank, s.admitted = false, true
	}
	if (!t.plan.MarkEarly || !s.admitted) && !y.writes(s, admit) {
		return
	}
	if t.Resume(); !t.Ended {
		t.begin()
		t.lives()
		y.After(y.plan.look, t.refill)
	}
}

// memory is what a replica remembers that asks whether it has forgotten something.
func (t *term) memory() host.Memory {
	status := t.Host.Core().Status()
	m := host.Memory{Self: t.ID, Group: t.reign.Group, At: t.Host.Position(&status)}
	if t.Last != clock.Never {
		m.Said = status.Heard[t.ID.Index()]
	}
	return t.plan.Memory(t.check, m)
}

// concludes does what a replica has to that has found out whether it has forgotten something.
func (t *term) concludes(v host.Verdict) {
	if v == host.Forgotten {
		if t.check == membership.BoundedCheck { // every simulated copy is recognizable as one
			t.world.Fatalf("%s has an intact directory, and concludes that it was rolled back", t)
		}
		t.site.recordLoss(membership.Loss{Epoch: t.reign.Cluster.Epoch})
		t.forgot = true
		t.lives()
		return
	}
	if s := t.site; s.copied && s.admitted && t.reign.Group.K() == 0 {
		s.Forgetful = t.Epoch // it is one of the f there: see host.Memory
	}
	if status := t.Host.Core().Status(); t.check == membership.FullCheck {
		t.since = &host.Certainty{Sure: v == host.Complete, View: status.View, Executed: status.Executed, Heard: status.Heard}
	}
	t.relive()
}

// refill submits another filler until the last checkpoint is due: one may have been lost.
func (t *term) refill() {
	if t.Ended {
		return
	}
	t.world.After(t.world.plan.look, t.refill)
	if e := t.Host.Ending(); e.Decided != 0 && e.Cut == 0 {
		t.fill()
	}
}
