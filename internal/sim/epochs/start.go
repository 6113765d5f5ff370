package epochs

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/storage/file"
)

// How a replica of a dynasty begins an epoch, by what its folder has: see package membership, Found.

// promise is what a folder says of a new key that its replica needs.
type promise struct {
	key     int    // in site.keys
	onlyLog bool   // nothing is wrong but the log
	forgot  uint32 // the epoch of which the replica has forgotten something; 0: its key may be known
}

// promises notes that a replica needs a new key, and makes that.
func (s *site) promises(p promise) {
	if was := s.promise; was != nil && (p.onlyLog || !was.onlyLog) && (was.forgot == 0 || was.forgot == p.forgot) {
		return
	}
	p.key = len(s.keys)
	s.keys = append(s.keys, s.seeded(p.key))
	s.promise = &p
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
		return y.anew.open(s)
	}
	if s.isRenewed(s.running) {
		s.promise, s.bare, s.blank, s.copied = nil, false, false, false
	}
	if slices.Contains(s.begun, s.running) {
		s.stranger = false // the change that began the epoch names them
	}
	t, err := y.newTerm(s, started)
	if err != nil {
		return err
	}
	s.term = t
	if s.liar() {
		return y.corrupt(t, from)
	}
	if err := t.newMember(); err != nil {
		return err
	}
	if !s.speaks(s.running) {
		s.promises(promise{forgot: s.running.Cluster.Epoch})
	}
	found := membership.Found{Epoch: s.running.Cluster.Epoch, Promised: s.promise != nil, Started: started,
		Speaks: s.speaks(s.running), Copied: started && s.copied}
	if p := s.promise; p != nil {
		found.OnlyLog, found.Forgot = p.onlyLog, p.forgot
	}
	switch found.Way() {
	case membership.NeedsOther:
		p := *s.promise
		s.promise, s.copied = nil, p.onlyLog || p.forgot != 0 // a later epoch may be older than the copy, too
		s.promises(p)
		return t.mute()
	case membership.NeedsKey:
		return t.mute()
	case membership.AsksAfresh:
		t.doubts = true
	}
	return t.remember()
}

// mute starts a replica that takes part in nothing.
func (t *term) mute() error {
	t.waits, t.silent = true, true
	t.Settings.Began, t.Settings.Ending = 0, host.Ending{}
	t.lives()
	return t.Start()
}

// remember starts a replica: a durable one with its log, if that is there.
func (t *term) remember() error {
	s, y, epoch := t.site, t.world, t.reign.Cluster.Epoch
	if t.recollect(); s.ephemeral() {
		return t.admit(t.Start())
	}
	o := file.Options{SegmentBytes: 256 << 10, Disk: s.disk, MaxBytes: 64 << 20, Salt: epoch}
	replay, err := t.Open(journalOf(t.reign), o, host.Log{MaxBytes: o.MaxBytes}, s.marked >= epoch)
	if errors.Is(err, host.ErrNoLog) {
		if _, notes, ok := membership.LogUntried.Unusable(true, false, true); ok && notes {
			y.note("%s: %s does not find its log", s, t)
			s.promises(promise{onlyLog: true, forgot: epoch})
		}
		return t.mute()
	}
	s.promise = nil // if there was one: the log is there again, or of an epoch that is over
	if err == nil && replay {
		err = t.Replay()
	}
	return t.admit(err)
}

// admit lets a replica take part, or first ask whether it has lost state, unless its start has failed with err.
func (t *term) admit(err error) error {
	if err != nil {
		return err
	}
	if s := t.site; s.copied || s.blank {
		t.doubts = true
	}
	if t.doubts {
		t.waits = true
		t.lives()
		return nil
	}
	t.relive()
	return nil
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
	if t.Last != clock.Never {
		t.Apply(t.Resumption(t.Settings.Timing))
	}
	if y.writes(s, func() { s.marked, s.blank, s.copied = t.reign.Cluster.Epoch, false, false }) {
		t.begin()
		t.lives()
		y.after(y.plan.look, t.refill)
	}
}

// memory is what a replica remembers that asks whether it has forgotten something.
func (t *term) memory() host.Memory {
	s, status := t.site, t.Host.Core().Status()
	m := host.Memory{Self: t.ID, Group: t.reign.Group, At: t.Host.Position(&status), New: !s.copied && !s.blank}
	if !s.blank && t.Last != clock.Never {
		m.Said = status.Heard[t.ID.Index()]
	}
	return m
}

// concludes does what a replica has to that has found out whether it has forgotten something.
func (t *term) concludes(v host.Verdict) {
	if v == host.Forgotten {
		t.site.promises(promise{forgot: t.reign.Cluster.Epoch})
		t.forgot = true
		t.lives()
		return
	}
	if s := t.site; s.copied && t.reign.Group.K() == 0 {
		s.forgetful = t.reign // it is one of the f there: see host.Memory
	}
	status := t.Host.Core().Status()
	t.since = &host.Certainty{Sure: v == host.Complete, View: status.View, Executed: status.Executed, Heard: status.Heard}
	t.doubts, t.waits = false, false
	t.relive()
}

// refill submits another filler until the last checkpoint is due: one may have been lost.
func (t *term) refill() {
	if t.Ended {
		return
	}
	t.world.after(t.world.plan.look, t.refill)
	if e := t.Host.Ending(); e.Decided != 0 && e.Cut == 0 {
		t.fill()
	}
}

// wanted is the renewal that a replica wants, as a voter reads it. by is who asks, and signs that it wants that now.
func (t *term) wanted(d *reconfig.Document, by *site) (*reconfig.Document, error) {
	var challenge [32]byte
	binary.LittleEndian.PutUint64(challenge[:], uint64(t.world.now))
	challenge[8] = byte(t.site.number)
	proof, err := by.certify(reconfig.LiveStatement(d, challenge))
	if err != nil {
		return nil, err
	}
	t.world.spy.proof, t.world.spy.wanted = proof, d
	return reconfig.ParseRenewal(d.Encode(), t.reign.Cluster, challenge, proof)
}
