package membership

import (
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
)

// Report is a replica's answer to AskReport.
type Report = peerinfo.Report

// Digest is a digest in a Report.
type Digest = peerinfo.Digest

// Testify says what the replica has heard of the others. asks: it asks itself whether it has forgotten something, and
// replicas of release 2 must not count what it says.
func Testify(r *Report, w host.Witness, asks bool) {
	r.Doubts, r.At, r.Then = w.Doubts, w.At, w.Then
	if asks {
		r.Recalls = w.Heard
	} else {
		r.Heard = w.Heard
	}
}

// WitnessOf is what a replica says that has been asked, by its id.
func WitnessOf(r *Report, id group.ID) host.Witness {
	w := host.Witness{Replica: id, Heard: r.Heard, Doubts: r.Doubts, At: r.At, Then: r.Then}
	if w.Heard == nil {
		w.Heard, w.Doubts = r.Recalls, true
	}
	if w.At == nil { // release 2 does not say whether it doubts itself, but it does not run then
		w.Doubts = r.Doing != string(Running)
	}
	return w
}

// SetEnding says how the replica's epoch ends, as far as it knows.
func SetEnding(r *Report, e host.Ending) {
	r.Ending, r.EndingBy = e.Decided, Digest(e.Change)
	if e.Agreed {
		r.Over = Digest(e.Change)
	}
}

// SetPledge shows the replica's pledge, unless it is withdrawn.
func SetPledge(r *Report, p reconfig.Pledge) {
	if p.State == reconfig.PledgeHeld {
		r.Pledged = p.Change
	}
}

// standingOf returns the epochs that a report names, which a peer needs before it leaves an epoch.
func standingOf(r *Report) host.Standing { return host.Standing{Epoch: r.Epoch, Newest: r.Newest} }
