package node

import (
	"fmt"
	"math"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/health"
)

// The loop passes the host's comparison of checkpoints to the applier's Trust, whatever the application is doing.

// compareStates handles an output of the host. It precedes the write of the log, so that a restart cannot find the
// votes without their consequence. It returns an error if the replica must stop.
func (l *loop) compareStates(out *host.Output) error {
	applier := l.app.deliver
	if d := out.Diverged; d != nil && applier.Trust().Wrong(d.Ordinal) {
		l.log.Info("other replicas contradict a state that has since been replaced", "ordinal", d.Ordinal)
	} else if d != nil {
		l.offload(func() { l.failDiverged(d) })
		return ErrCrashed
	}
	if len(out.Dissent) == 0 && out.Confirmed == 0 {
		return nil
	}
	if out.Confirmed != 0 {
		applier.EndComparison(out.Confirmed)
	}
	before := applier.Trust()
	m := applier.Judge(func(t *recovery.Trust) { keeper.Compare(t, out) })
	if *m == *before {
		return nil
	}
	l.reportVotes()
	if m.Withholds() && !before.Withholds() { // a restart must not give out the results of its replay
		l.offload(l.checkpoints.SaveTrust)
	}
	l.checkpoints.NoteTrust()
	return nil
}

// failDiverged stops the node because a quorum has another checkpoint. It waits for the disk.
func (l *loop) failDiverged(d *effect.Divergence) {
	remedy := "replace the replica"
	if l.writer != nil && l.app.deliver.Way() == app.EnginesWay {
		remedy = l.recordOverruling(d)
	}
	l.app.replies.Withhold(math.MaxUint64)
	what := fmt.Sprintf("its checkpoint of ordinal %d is %s, but a quorum of replicas has %s: %s. Check that all "+
		"replicas run the same application and version, with the same [app] section in node.toml; this replica runs %s. "+
		"A new binary must write the old snapshot bytes until the version switch. "+
		"Otherwise the application is not deterministic (equal records must give equal snapshots), or this machine "+
		"is faulty. See %s", d.Ordinal, d.Own, d.Others, remedy, l.app.deliver.Name(), recovery.Procedure)
	l.state.fail(crash(what), "this replica's state has diverged, so it is stopping; the other replicas continue "+
		"without it", "what", what)
}

// recordOverruling returns what the replica does at its next start.
func (l *loop) recordOverruling(d *effect.Divergence) (remedy string) {
	trust := l.app.deliver.Judge(func(t *recovery.Trust) {
		t.Overrule(transfer.Target{Ordinal: d.Ordinal, Digest: d.Own}, d.Others)
	})
	if err := l.app.deliver.SaveTrust(); err != nil {
		l.log.Error("cannot record that this replica's state has diverged; a restart may restore the diverged state",
			"error", err)
		return "replace the replica"
	}
	if trust.Verdict() == recovery.Faulty {
		return "it diverged again after installing their state, so the application is faulty, and this replica will not " +
			"start until that is fixed: see " + recovery.DownFile + " in its data directory"
	}
	return "after a restart it keeps its first disputed checkpoint as " +
		l.checkpoints.EvidencePath(trust.Evidence().Ordinal) + ", and installs their state"
}

// reportVotes updates the health and the withholding of results, and returns the progress of checkpoints.
func (l *loop) reportVotes() host.CheckpointProgress {
	m, p := l.app.deliver.Trust(), l.host.CheckpointProgress(l.now)
	l.app.replies.Withhold(m.WithheldThrough())
	votes := &CheckpointVotes{Ordinal: p.Ordinal, Groups: [][]int{}, Missing: ids(p.Missing), Differ: m.Dispute() != 0,
		Overdue: p.Overdue, NoQuorum: p.NoQuorum, Stalled: p.Stalled}
	if p.Ordinal == 0 {
		votes.Ordinal = m.Dispute()
	}
	for _, set := range p.Groups {
		votes.Groups = append(votes.Groups, ids(set))
	}
	if !votes.Differ && !votes.Overdue && !votes.NoQuorum && !votes.Stalled {
		votes = nil
	}
	l.published.votes.Store(votes)
	for name, text := range Warnings(votes) {
		if text == "" {
			l.pipeline.warnings.End(name)
		} else {
			l.pipeline.warnings.Begin(name, text)
		}
	}
	return p
}

// EpochEnd says why the epoch cannot end; empty unless the votes, which may be nil, show that.
func EpochEnd(v *CheckpointVotes) string {
	if v == nil || !v.Stalled {
		return ""
	}
	return fmt.Sprintf("the epoch cannot end, so nothing is executed: %s; see %s", v, recovery.Procedure)
}

// CheckpointVotes is a part of Status.
type CheckpointVotes = peerinfo.CheckpointVotes

// Warnings returns the texts of the two health warnings about checkpoints, by name. A text is empty if the votes, which
// may be nil, do not raise that warning.
func Warnings(v *CheckpointVotes) map[string]string {
	texts := map[string]string{health.StatesDiffer: "", health.CheckpointOverdue: ""}
	if v != nil && v.Differ {
		texts[health.StatesDiffer] = fmt.Sprintf("the replicas' application states differ: %s. The application is not "+
			"deterministic, or differs between replicas; see %s", v, recovery.Procedure)
	}
	if v != nil && v.Overdue {
		texts[health.CheckpointOverdue] = fmt.Sprintf("checkpoints do not become stable: %s. Backups, new followers and "+
			"reconfigurations need one; see %s", v, recovery.Procedure)
	}
	return texts
}

func ids(set group.Set) []int {
	list := []int{}
	for id := range set.All() {
		list = append(list, int(id))
	}
	return list
}

// watchCheckpoints runs once a second. It requests a checkpoint if the recovery or a damaged store needs a new one, or
// to end a delay. A busy replica requests none, because one is soon due anyway.
func (l *loop) watchCheckpoints() {
	p := l.reportVotes()
	l.watchReplay()
	wanted := l.app.deliver.Plan().AskCheckpoint
	if !wanted || l.app.recheck.since == 0 {
		l.app.recheck = backoff{since: l.now}
	}
	l.app.deliver.Unanswered(l.now.Sub(l.app.recheck.since) > 3*core.RequestPause)
	undecided := wanted && !l.host.AwaitsVotes() && l.now >= l.app.recheck.next
	needed := p.Retry || undecided || l.checkpoints.NeedsRepair() && l.app.deliver.Kind() == delivery.WithSnapshots
	if !needed || l.host.Ending().Decided != 0 ||
		!l.shared.IsCheckpointRequest([]byte(host.CheckpointRequest)) {
		return
	}
	s := l.host.Core().Status()
	own := s.Lanes[l.self().Index()]
	if s.Pending == 0 && own.Held <= own.Executed && connected(l.faults.net.Peers()) >= l.shared.Group().Quorum() &&
		l.checkpoints.MayRequest(math.MaxUint64) {
		l.hooks.Submit(host.CheckpointRequest)
		l.app.recheck.attempted(l.now)
	}
}

// watchReplay runs once a second. It reports a replay that has differed, and limits the wait for a quorum's checkpoint,
// which a Byzantine replica can prevent while another is down. The replica's own work does not count as waiting.
func (l *loop) watchReplay() {
	applier := l.app.deliver
	if text := applier.ChangedResults(); text != "" {
		l.pipeline.warnings.Begin(health.ReplayDiffers, text)
	} else {
		l.pipeline.warnings.End(health.ReplayDiffers)
	}
	s := applier.Standing()
	interval := min(max(l.cfg.Cluster.Rates().Checkpoint, core.RequestPause), longestInterval)
	switch {
	case !s.Comparing:
		l.app.compared = 0
	case !l.shared.IsCheckpointRequest([]byte(host.CheckpointRequest)):
		applier.EndComparison(math.MaxUint64)
	case s.BacklogAge > time.Second || applier.Taking() || !l.checkpoints.WritingSince().IsZero():
	case connected(l.faults.net.Peers()) < l.shared.Group().Quorum(): // it is not ready anyway
	case l.app.compared < 2*core.RequestPause+interval:
		l.app.compared += time.Second
		l.app.recheck.pause = 0 // a request that precedes the end of the interval has no effect
	default:
		l.log.Warn("no quorum has confirmed the state after the replay; the next checkpoint compares it")
		applier.EndComparison(math.MaxUint64)
	}
}

// longestInterval is the longest checkpoint interval that a restart waits for.
const longestInterval = time.Minute

// backoff limits the requests of a disputed replica whose own checkpoints fail, because its peers write each of them.
type backoff struct {
	since clock.Instant // when the replica began to need a checkpoint
	pause time.Duration
	next  clock.Instant
}

func (b *backoff) attempted(now clock.Instant) {
	b.pause = min(max(2*b.pause, core.RequestPause), host.LongestRetry)
	b.next = now.Add(b.pause)
}

// CheckStates returns an error if the epoch might never end, because the replicas' states differ.
func (n *Node) CheckStates() error {
	if n.deliver.Trust().Dispute() == 0 {
		return nil
	}
	votes := "at an earlier checkpoint"
	if v := n.loop.published.votes.Load(); v != nil {
		votes = v.String()
	}
	return fmt.Errorf("r%d cannot be reconfigured: the application states differ (warning %s), so the epoch might "+
		"never end: %s; see %s", n.self, health.StatesDiffer, votes, recovery.Procedure)
}

// recallStableTime lets the age of the stable checkpoint outlast a restart. It waits for the disk.
func (l *loop) recallStableTime() {
	if at := l.checkpoints.StableTime(); at > 0 {
		l.monitor.StableSince(time.Unix(0, at))
	}
}
