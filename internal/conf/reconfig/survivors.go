package reconfig

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
)

// Survivors is how an epoch begins when the cluster has lost more replicas than it can order without. Nobody votes for
// such a change: operators vouch for it, and for the state with which it begins. See docs/adr/0031-survivors.md.
type Survivors struct {
	Ordinal uint64   // the last one of the epoch before that has an effect
	Digest  [32]byte // of a checkpoint as of it, made in the epoch before
	// Newest is the highest executed ordinal among the replicas that the operators could reach. By signing, they accept
	// the loss of the ordinals after Ordinal, up to Newest.
	Newest uint64
	Form   Form
	Backup *Backup // that has the checkpoint, which is of another cluster; nil: a survivor has it
}

// Form is what the form of a checkpoint depends on: values of the cluster.toml under which it was made. Those who join
// later do not have that.
type Form struct {
	Rules         int `json:"rules"`
	F             int `json:"f"`
	K             int `json:"k"`
	Sessions      int `json:"sessions"`
	SessionWindow int `json:"session_window"`
}

// FormOf is the form of checkpoints under a configuration.
func FormOf(c config.Cluster) Form {
	return Form{max(c.Rules, 1), c.F, c.K, c.Limits.Sessions, c.Limits.SessionWindow}
}

// append appends what is signed of it.
func (f Form) append(b []byte) []byte {
	for _, n := range [...]int{f.Rules, f.F, f.K, f.Sessions, f.SessionWindow} {
		b = binary.LittleEndian.AppendUint64(b, uint64(n))
	}
	return b
}

// survivorsText is Survivors as documents have them.
type survivorsText struct {
	Ordinal uint64 `json:"ordinal"`
	Digest  string `json:"digest"`
	Newest  uint64 `json:"newest"`
	Form    Form   `json:"form"`

	Backup *backupText `json:"backup,omitempty"`
}

func (s *Survivors) text() *survivorsText {
	if s == nil {
		return nil
	}
	return &survivorsText{s.Ordinal, hex.EncodeToString(s.Digest[:]), s.Newest, s.Form, s.Backup.text()}
}

func (t *survivorsText) read() (*Survivors, error) {
	if t == nil {
		return nil, nil
	}
	digest, err := unhex("survivors.digest", t.Digest, 32)
	if err != nil {
		return nil, err
	}
	backup, err := t.Backup.read()
	if err != nil {
		return nil, err
	}
	return &Survivors{t.Ordinal, [32]byte(digest), t.Newest, t.Form, backup}, nil
}

// check finds what can be wrong whatever the cluster.
func (s *Survivors) check(c *Change) error {
	if s == nil {
		return nil
	}
	if s.Ordinal < 1 || s.Newest < s.Ordinal {
		return fault("survivors.ordinal", "create the change again",
			"cannot resume after ordinal %d when the newest is %d", s.Ordinal, s.Newest)
	}
	if _, err := group.New(s.Form.F, s.Form.K); err != nil {
		return fault("survivors.form", "create the change again", "%v", err)
	}
	if len(c.Absent) > 0 {
		return fault("absent", "leave it out", "replicas do not vote on a forced reconfiguration")
	}
	return s.Backup.check(c)
}

// statement appends what operators sign of it.
func (s *Survivors) statement(b []byte) []byte {
	if s == nil {
		return b
	}
	b = append(b, "survivors\x00"...)
	b = binary.LittleEndian.AppendUint64(b, s.Ordinal)
	b = append(b, s.Digest[:]...)
	b = binary.LittleEndian.AppendUint64(b, s.Newest)
	return s.Backup.statement(s.Form.append(b))
}

// checkSurvivors demands that the change goes on from the running epoch.
func (d *Document) checkSurvivors(running config.Cluster, operators Operators) error {
	s := d.Change.Survivors
	if s.Backup != nil {
		return fault("survivors.backup", "pass it to prime restore",
			"a backup can only start a new cluster, not end an epoch")
	}
	// The checkpoint with which a forced epoch began still has the form of an earlier one.
	if is := FormOf(running); s.Form != is && s.Digest != running.Survivors {
		return fault("survivors.form", "create the change again from the running "+config.ClusterFile,
			"it is %+v, but that of the running epoch is %+v", s.Form, is)
	}
	if d.Change.Next.Survivors != s.Digest {
		return fault("next.survivors", "create the change again", "it differs from the checkpoint that the change names")
	}
	if !bytes.Equal(d.Change.Operators.Encode(), operators.Encode()) { // who joins knows only the new ones
		return fault("operators", "leave them as they are, and replace them in a later change",
			"they cannot change in a forced reconfiguration")
	}
	for _, r := range running.Replicas {
		if isMember(d.Change.Next, r) {
			return nil
		}
	}
	return fault("next.replica", "keep at least one surviving replica", "no replica of the running epoch remains")
}

// CheckBegins says why a replica of the running epoch that has executed an ordinal must not begin the next one by this
// change, although its operators have signed that. now is the calendar time.
func (d *Document) CheckBegins(executed uint64, now time.Time) error {
	s := d.Change.Survivors
	switch {
	case s == nil:
		return fault("survivors", "submit it for a vote with prime change submit",
			"it is an ordinary reconfiguration, on which the replicas must vote")
	case now.After(d.Change.Until):
		return fault("until", "create the change again", "it expired at %s", d.Change.Until.Format(time.DateTime))
	case executed > s.Newest:
		return fault("survivors.newest",
			"check with prime status whether the cluster is ordering again; if it is not, create the change again, or, if "+
				"another survivor has accepted it, stop this replica, submit the change again, and then start this replica",
			"the replica has executed ordinal %d, but the newest was %d when the change was created", executed, s.Newest)
	}
	return nil
}

// Began reports whether it is the change by which survivors have begun an epoch, whose operators are given. These are
// the same as before.
func (d *Document) Began(epoch config.Cluster, operators Operators) bool {
	return d.Change.Survivors != nil && d.Change.Next.Digest() == epoch.Digest() && d.CheckSigned(operators) == nil
}

// exclude is the error that says that one change has begun an epoch, so that another cannot. It names both.
func exclude(is [32]byte, other *Document) error {
	not := other.Digest()
	return fault("epoch", "check which of them the other replicas have in the directory "+chainFolder,
		"another change has already begun epoch %d (%x), so this one (%x) cannot", other.Change.Epoch, is[:8], not[:8])
}
