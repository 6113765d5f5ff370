package reconfig

import (
	"crypto/ed25519"

	"github.com/primebft/prime/internal/proto/wire"
)

// A reconfiguration certificate holds the signatures of a quorum, and any client or replica can submit an update that
// looks like one. The signatures are verified where the update arrives, at its sender's expense. The verdict stays with
// the update, where no other message can displace it, and execution only reads it.

// Claims reports whether an update says that it ends this epoch, without a look at its votes.
func (b *Ballot) Claims(payload []byte) bool {
	d, ok := parseDecision(payload)
	return ok && d.Epoch == b.epoch
}

// False reports whether an update says that it ends this epoch and has not the votes of a quorum. No correct replica
// introduces such an update, but those of release 2 do for their clients, so it convicts nobody.
//
// It examines the update if that has not been done.
func (b *Ballot) False(u *wire.Update) bool {
	b.Examine(u)
	return u.Verdict == wire.InvalidVotes
}

// Examine sets the verdict of an update that claims to end this epoch, unless it has one. It returns the number of
// signatures that it verified: at most those of a quorum.
func (b *Ballot) Examine(u *wire.Update) (verified int) {
	d, ok := parseDecision(u.Payload)
	if !ok || d.Epoch != b.epoch || u.Verdict != wire.Unverified {
		return 0
	}
	good, verified := b.count(&d)
	if u.Verdict = wire.InvalidVotes; good {
		u.Verdict = wire.ValidVotes
	}
	return verified
}

// Ends is Decides for an update that is being executed. It verifies nothing if the update has been examined, and gives
// the same answer if it has not.
func (b *Ballot) Ends(u *wire.Update, ordered int64) (change [32]byte, ok bool) {
	d, ok := parseDecision(u.Payload)
	if !ok || d.Epoch != b.epoch || ordered > d.Until.UnixNano() {
		return change, false
	}
	good := u.Verdict == wire.ValidVotes
	if u.Verdict == wire.Unverified {
		var verified int
		good, verified = b.count(&d)
		b.late.Add(uint64(verified))
	}
	if !good {
		return change, false
	}
	return d.Change, true
}

// Late returns the number of signatures that Ends has verified because an update had not been examined.
func (b *Ballot) Late() uint64 { return b.late.Load() }

// count reports whether a quorum has voted for a decision. It verifies votes until one is wrong.
func (b *Ballot) count(d *Decision) (good bool, verified int) {
	if len(d.Votes) != b.quorum {
		return false, 0
	}
	statement := voteStatement(b.cluster, d.Epoch, d.Change, d.Until.UnixNano())
	last := 0
	for _, v := range d.Votes {
		key := b.keys[v.Replica]
		if v.Replica <= last || key == nil {
			return false, verified
		}
		if verified++; !ed25519.Verify(key, statement, v.Signature[:]) {
			return false, verified
		}
		last = v.Replica
	}
	return true, verified
}

// IsCertificate reports whether a payload has the form of a reconfiguration certificate, of any epoch.
func IsCertificate(payload []byte) bool {
	_, ok := parseDecision(payload)
	return ok
}
