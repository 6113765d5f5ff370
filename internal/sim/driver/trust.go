package driver

import (
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/transfer"
)

// startTrust begins a process with the stored verdicts. Its log continues from an ordinal.
func (r *Driver) startTrust(from uint64) {
	var newest uint64
	var overruled wire.Digest
	for _, c := range *r.store {
		newest = c.Ordinal
		if c.Ordinal == r.App.Trust.OverruledAt() {
			overruled = c.Digest
		}
	}
	r.App.Applier.LoadTrust(r.App.TrustFile, r.App.Trust)
	r.judge(func(t *recovery.Trust) { t.Start(from, newest, overruled) })
}

// compareStates passes the host's comparison of checkpoints to the Trust, as package node does. It returns false if a
// quorum has overruled the replica.
func (r *Driver) compareStates(out *host.Output) bool {
	applier := r.App.Applier
	if d := out.Diverged; d != nil && !applier.Trust().Wrong(d.Ordinal) {
		r.judge(func(t *recovery.Trust) { t.Overrule(transfer.Target{Ordinal: d.Ordinal, Digest: d.Own}, d.Others) })
		return false
	}
	if len(out.Dissent) > 0 || out.Confirmed != 0 {
		r.judge(func(t *recovery.Trust) { keeper.Compare(t, out) })
	}
	if l := out.Lacks; l != nil && len(l.Proof.Votes) < r.Setup.Group.Quorum() &&
		!applier.Trust().Accepts(recovery.Attested) {
		out.Lacks = nil
	}
	return true
}

// judge changes the Trust, withholds results accordingly, and stores it.
func (r *Driver) judge(change func(*recovery.Trust)) {
	r.App.Replies.Withhold(r.App.Applier.Judge(change).WithheldThrough())
	if err := r.App.Applier.SaveTrust(); err != nil {
		r.env.Fail("%s cannot store its verdicts: %v", r.ID, err)
	}
}
