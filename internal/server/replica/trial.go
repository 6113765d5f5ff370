package replica

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/transport/mesh"
)

// Before it votes, a replica tries a change. tries has the steps that need only memory, and also applies to forced
// reconfigurations. membership.Trial selects and judges those that need the disk, the network, the application or the
// peers, and trialRun performs them.

const (
	// trialTime is when a trial fails.
	trialTime = 10 * time.Minute
	// outageTime is how long a trial waits for a replica or an application that is not ready, as during its restart.
	outageTime = 10 * time.Second
	// dialTime is how long a name may take to resolve, and a replica to reach its own new address.
	dialTime = 3 * time.Second
	// configCopies is how many files of an epoch's start contain the configuration.
	configCopies = 5
)

// awaitTrial returns the verdict of a recent trial of a change, or operator.ErrLater if that takes longer than wait.
func (m member) awaitTrial(d *reconfig.Document, wait time.Duration) error {
	return m.trials.await(d, wait, m.node.Stopping(), m.node.Checkpoints().Failure)
}

// trialRun performs the checks of one trial. It judges nothing.
type trialRun struct {
	member
	plan *membership.Trial
	next config.Config // see configAfter

	closePorts func() // ends OpListen
	attached   bool   // OpOverlay has succeeded
}

// planTrial describes the replica and a change to membership.Trial.
func (m member) planTrial(d *reconfig.Document) *trialRun {
	next, stays := m.configAfter(d)
	plan := &membership.Trial{Running: &m.cfg.Cluster, Change: d, ID: m.cfg.Node.ID,
		Overlay: next.Node.Network.Overlay != ""}
	if d.Change.Before != m.ports.digest { // see joins
		plan.Joining, plan.HasState = true, len(m.node.Checkpoints().Store().List()) > 0
		plan.Self, plan.Direct = m.cfg.Node.ID, m.replica.opening.hasPeerPort(m.cfg)
	} else if stays {
		plan.Self, plan.Direct = next.Node.ID, direct(next)
		plan.Moved, plan.DropsHost = m.moved(next), m.dropsHost(next)
	}
	return &trialRun{member: m, plan: plan, next: next, closePorts: func() {}}
}

// rehearse is the trial of a change. waited is the part of its duration in which the replica did no work.
func (m member) rehearse(ctx context.Context, d *reconfig.Document) (waited time.Duration, err error) {
	begun, t := time.Now(), m.planTrial(d)
	defer func() { t.closePorts() }()
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	if !t.plan.Joining { // a new member is not ready, and its checks have their own limits
		watching.Go(func() { cancel(m.watchTrial(ctx)) })
		m.admitNewHosts(ctx, d)
	}
	waited = time.Since(begun)

	var results []membership.TrialResult
	var verdict membership.TrialVerdict
	for _, check := range t.plan.Checks() {
		results = append(results, t.perform(ctx, check))
		verdict = t.plan.Judge(results)
		m.trials.publish(verdict, d.Change.Until)
		if verdict.Refusal != nil {
			break
		}
	}
	return waited + verdict.Waited, verdict.Refusal
}

// perform carries out one check.
func (t *trialRun) perform(ctx context.Context, check membership.TrialCheck) membership.TrialResult {
	r, d, begun := membership.TrialResult{TrialCheck: check}, t.plan.Change, time.Now()
	switch check.Op {
	case membership.OpListen:
		r.Err = t.tryListening(ctx)
	case membership.OpResolve:
		r.Err = cmp.Or(t.tryNames(ctx, &t.next.Cluster, d.Change.Absent), t.tryAliases(ctx, &t.next.Cluster))
	case membership.OpOverlay:
		r.Err = probeOverlay(ctx, t.next, d)
		t.attached = r.Err == nil
	case membership.OpReach:
		r.Failed = dialPeers(ctx, check, t.tryPeer)
	case membership.OpCheckpoint:
		t.closePorts()
		r.Bytes, r.Waited, r.Err = t.tryCheckpoint(ctx)
	case membership.OpSpace:
		r.Err = t.replica.opening.dir.TryEpoch(t.next.Cluster.Epoch, membership.StartBytes+configCopies*d.Size())
	case membership.OpConnect:
		r.Failed = dialPeers(ctx, check, t.tryConnection)
	case membership.OpRoom:
		r.Bytes, r.Err = t.tryRoom(ctx)
	case membership.OpRestore:
		r.Waited, r.Err = t.tryRestore(ctx, d)
		t.plan.Snapshots = t.node.Snapshots() // only now: a separate application may have attached meanwhile
	}
	r.Took = time.Since(begun)
	return r
}

// tryCheckpoint writes the application's state to disk, and returns its size.
func (t *trialRun) tryCheckpoint(ctx context.Context) (bytes uint64, waited time.Duration, err error) {
	trial := checkpoints.Trial{Change: t.plan.Change, Now: t.node.OrderedTime}
	if t.node.IsCheckpointRequest([]byte(host.CheckpointRequest)) && t.node.Snapshots() {
		trial.Request = func() { t.replica.own.Post(host.CheckpointRequest) }
	}
	tried, err := t.node.Checkpoints().Try(ctx, trial)
	return tried.Bytes, tried.Waited, err
}

// watchTrial returns why a trial must be abandoned, or nil when ctx ends.
func (m member) watchTrial(ctx context.Context) error {
	begun := time.Now()
	for ready := begun; chans.Sleep(ctx, time.Second) == nil; {
		if err := m.node.CheckStates(); err != nil {
			return err
		}
		err := m.checkWork()
		if state := m.node.State(); err == nil && state != node.StateRunning {
			err = fmt.Errorf("r%d is not ready: %s", m.cfg.Node.ID, state)
		}
		if err == nil {
			ready = time.Now()
		} else if time.Since(ready) > outageTime {
			return err
		}
		if time.Since(begun) > trialTime {
			return fmt.Errorf("cannot write a checkpoint: the trial has not finished within %s; check the application's "+
				"snapshot and the disk", trialTime)
		}
	}
	return nil
}

// configAfter returns the replica's configuration after a change, and whether it is still a member.
func (m member) configAfter(d *reconfig.Document) (next config.Config, stays bool) {
	next = m.cfg
	next.Cluster = d.Change.Next
	stays = m.replica.opening.dir.Keys().FindSelf(&next)
	return next, stays
}

// checkDescriptors refuses a larger cluster whose links would leave no descriptor for a client.
func checkDescriptors(limit int, now, next config.Cluster) error {
	if clients, _ := room(limit, next); clients == 1 && len(next.Replicas) > len(now.Replicas) {
		return fmt.Errorf("the limit of %d open files is too low for %d replicas; raise it (ulimit -n, or LimitNOFILE= "+
			"in the systemd unit), and restart the replica", limit, len(next.Replicas))
	}
	return nil
}

// tries says why the replica could not go on in the epoch that a change begins. It opens nothing and writes nothing.
func (m member) tries(d *reconfig.Document) error {
	o := m.replica.opening
	next, stays := m.configAfter(d)
	// A replica that leaves checks what does not depend on itself, because a change may replace all replicas.
	err := o.checkProgram(next)
	if err == nil && stays {
		err = cmp.Or(node.CheckBuildFor(d), delivery.CheckVersion(m.replica.app, next.Cluster.ApplicationVersion, false))
	}
	if err == nil && stays {
		err = m.trials.of(d.Digest(), func() error { return o.try(next) })
	}
	if err == nil && stays && d.Change.Renewal == nil { // not remembered: the operator can correct the topology
		err = o.tryOverlay(next, func() (reconfig.Operators, error) { return d.Change.Operators, nil })
	}
	if err != nil {
		return membership.CannotRun(m.cfg.Node.ID, next.Cluster.Epoch, err)
	}
	return nil
}

// checkProgram applies the requirements of the program that has opened the replica.
func (o *opening) checkProgram(cfg config.Config) error {
	if o.ConfigCheck == nil {
		return nil
	}
	return o.ConfigCheck(cfg)
}

// try builds the keys, the core and the links of a configuration, and discards them.
func (o *opening) try(cfg config.Config) error {
	if err := node.Try(cfg, o.Threshold); err != nil {
		return err
	}
	options := o.meshOptions(cfg)
	options.Listen, _ = cfg.Listen() // it is never started
	links, err := mesh.New(options)
	if err != nil {
		return err
	}
	return links.Close()
}

// tryOverlay builds the transport over the overlay network, if the replica uses one, and discards it.
func (o *opening) tryOverlay(cfg config.Config, operators func() (reconfig.Operators, error)) error {
	if cfg.Node.Network.Overlay == "" {
		return nil
	}
	over, err := newOverlay(cfg, operators, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return over.Close()
}

// expired reports whether a change is past its deadline by the agreed time.
func (m member) expired(d *reconfig.Document) bool {
	ordered := m.ordered()
	return ordered != 0 && time.Unix(0, ordered).After(d.Change.Until)
}

// ordered is the ordered time of the last ordinal that the replica has executed, Unix nanoseconds; 0 if it does not
// know. It is 0, too, when a change has been decided: that is needed although it may have expired since.
func (m member) ordered() int64 {
	records := m.node.Records()
	last := records.Position().Ordinal
	if last == 0 {
		return 0
	}
	newest, err := records.Next(context.Background(), last) // does not wait: it is there, or was
	if err != nil || len(newest) == 0 || m.node.Ending().Decided != 0 {
		return 0
	}
	return newest[0].Time
}
