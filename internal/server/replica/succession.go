package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/errkind"
)

// A quorum's votes for a change (member.Vote, member.Renew) form a certificate, which member.Decide submits as an
// update. The epoch then ends in these steps:
//
//  1. The cluster orders a reconfiguration certificate. The node executes up to the next checkpoint, which is the
//     epoch's last (node.Node.Ending), and waits until a quorum has that (node.Node.Over).
//  2. The membership machine decides that the peers no longer need this replica in the epoch, and runEpoch returns. It
//     also returns if the peers prove that a later epoch has begun, or if operators force a reconfiguration.
//  3. leaveEpoch stops the node.
//  4. commitChange stores the change. This is the commit point: every later start is in the new epoch. A replica
//     that accepts a forced reconfiguration from operators has stored it already, in member.Accept.
//  5. openNextEpoch plans and opens the next node as Open does, but tries only once. That node loads the last
//     checkpoint, or fetches it.
//  6. retireEpoch closes and removes the old epoch's files in the background.
//
// Any error stops the replica, and its next start continues from the data directory.

// ErrRemoved is prime.ErrRemoved.
var ErrRemoved = node.ErrRemoved

// ErrEpochEnded is prime.ErrEpochEnded.
var ErrEpochEnded = errors.New("the epoch that the replica's transport serves has ended")

// errEpochEnded tells a program with its own transport that the replica's directory has a newer configuration, cfg.
func errEpochEnded(cfg config.Config) error {
	return fmt.Errorf("%w: the cluster is in epoch %d; load %s, create a transport for it, and open the replica again",
		ErrEpochEnded, cfg.Cluster.Epoch, filepath.Join(cfg.Dir, config.ClusterFile))
}

// run runs one epoch after another until the replica stops, and then releases its resources.
func (r *Replica) run() error {
	for r.ctx.Err() == nil {
		t := r.epoch.Load()
		change, err := r.runEpoch(t)
		switch {
		case !r.lockEpoch(t):
			r.stop()
		case err != nil:
			r.abortEpoch(t, err)
		default:
			r.changeEpoch(t, change)
			<-r.epochLock
		}
	}
	return r.release(r.epoch.Load())
}

// lockEpoch takes epochLock. It returns false if the node stops first, as it does if Close has the lock.
func (r *Replica) lockEpoch(t *epochRuntime) bool {
	select {
	case r.epochLock <- struct{}{}:
	case <-t.node.Stopping():
	}
	return !chans.Closed(t.node.Stopping())
}

// runEpoch runs the membership machine until the epoch ends. It returns the change that begins the next epoch, or the
// error with which the replica must stop, or neither if the node is stopping.
func (r *Replica) runEpoch(t *epochRuntime) (*reconfig.Document, error) {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	decided := make(chan *reconfig.Document, 1)
	t.lifecycle.Self = t.describeSelf
	t.lifecycle.Obey = func(out *membership.Output) bool {
		err := r.applyDecision(ctx, t, out)
		if err != nil {
			t.abort(err)
		} else if out.Follow != nil {
			decided <- out.Follow
		}
		return err != nil || out.Follow != nil
	}
	t.workers.Go(r.comparePeers(ctx, t))
	t.workers.Go(func() { r.collectRosters(ctx, t) })
	t.workers.Go(func() { t.trials.run(ctx, member{t, r}.rehearse) })
	t.workers.Go(func() { t.lifecycle.Run(ctx) })
	t.workers.Go(func() { <-ctx.Done(); t.trialPorts.close() })
	for appDone := r.applier.Done(); ; {
		select {
		case change := <-decided:
			return change, nil
		case change := <-r.forced:
			if change.Change.Epoch > t.cfg.Cluster.Epoch {
				r.opening.Log.Warn("operators forced a reconfiguration; the surviving replicas begin the next epoch",
					"epoch", change.Change.Epoch, "after", change.Change.Survivors.Ordinal)
				return change, nil
			}
		case <-t.lifecycle.stored:
			t.node.NotifyChange()
		case <-appDone:
			if appDone = nil; !chans.Closed(t.node.Stopping()) { // the replica still orders, but has no more results
				r.appFailure = fmt.Errorf("%w: %s", node.ErrApplication, t.node.State())
				r.own.End(r.appFailure)
			}
		case err := <-t.aborted:
			return nil, err
		case <-t.node.Stopping():
			return nil, nil
		}
	}
}

// abortEpoch stops the replica with an error of runEpoch.
func (r *Replica) abortEpoch(t *epochRuntime, err error) {
	o := r.opening
	if r.fail(err); !errors.Is(err, errkind.ErrReset) {
		o.Log.Error("this replica is stopping", "error", err)
		return
	}
	o.Log.Warn("too many replicas have lost their state in this epoch: the cluster is reset and starts empty",
		"epoch", t.cfg.Cluster.Epoch, "executed", t.node.Status().Executed)
	if _, err := o.dir.Adopt(t.cfg); err == nil { // the program may create a transport from these files
		_ = o.dir.SaveConfig() // otherwise the next start writes them
	}
}

// changeEpoch moves the replica from t to the epoch that change begins, or stops it.
func (r *Replica) changeEpoch(t *epochRuntime, change *reconfig.Document) {
	var cfg config.Config
	err := r.leaveEpoch(t)
	if r.ctx.Err() != nil {
		return
	}
	if err == nil {
		cfg, err = r.commitChange(t, change)
	}
	if err == nil && resets(cfg) && reconfig.FirstEpoch(cfg, r.changes) > t.cfg.Cluster.Epoch { // it has missed a reset
		r.finishCall()
		r.abortEpoch(t, t.errReset())
		return
	}
	if err == nil {
		err = r.openNextEpoch(cfg, t, change)
	}
	switch log := r.opening.Log; {
	case err == nil:
		return
	case errors.Is(err, ErrRemoved):
		log.Warn("operators removed this replica from the cluster; it is stopping")
		ctx, cancel := context.WithTimeout(r.ctx, handOverTime)
		defer cancel()
		r.handOverRoster(ctx, t, change)
	case errors.Is(err, ErrGivenUp), errors.Is(err, ErrEpochEnded):
		log.Warn("this replica must be restarted", "why", err)
	default:
		log.Error("this replica cannot enter the next epoch; restart it", "error", err)
	}
	r.finishCall()
	r.fail(err)
}

// finishCall waits for the last call of an embedded application, unless the replica is closed first. The program may
// open the replica again, and an abandoned call could then still change the application.
func (r *Replica) finishCall() {
	r.applier.Stop()
	if !delivery.IsProcess(r.app) {
		select {
		case <-r.applier.Done():
		case <-r.ctx.Done():
		}
	}
}

// leaveEpoch stops the node, and waits until it does not use the disk: two nodes never run at the same time. It does not
// wait for the application. Peers and operators are still answered, because they may need this replica's report.
func (r *Replica) leaveEpoch(t *epochRuntime) error {
	t.workers.Wait()
	r.own.Pause()
	t.readers.Leave(r.ctx)
	t.barriers.close()
	if t.gateway != nil {
		_ = t.gateway.Move() // a broken listener fails the next epoch's lease
	}
	t.left.Store(true)
	t.node.Leave()
	return cmp.Or(t.node.Wait(), t.node.Err())
}

// commitChange stores the change, and returns the replica's configuration in the new epoch.
func (r *Replica) commitChange(t *epochRuntime, change *reconfig.Document) (cfg config.Config, err error) {
	if err := r.opening.noteLossInDoubt(t, change); err != nil {
		return cfg, err
	}
	if err := t.storeChange(r.changes, change); err != nil {
		return cfg, err
	}
	cfg, err = r.opening.dir.Adopt(t.cfg)
	return cfg, cmp.Or(err, t.checkRollback(r.changes, change))
}

// openNextEpoch opens and starts the epoch of cfg, and resubmits the program's updates that have no result.
func (r *Replica) openNextEpoch(cfg config.Config, previous *epochRuntime, change *reconfig.Document) error {
	o := r.opening
	if o.Transport != nil {
		return errors.Join(errEpochEnded(cfg), o.dir.SaveConfig())
	}
	// A start derives the configuration files from the stored change, so ordering need not wait for them.
	saved := make(chan error, 1)
	go func() { saved <- o.dir.SaveConfig() }()
	o.moveListeners(cfg)
	try := attempt{previous: previous.plan.Handoff(previous.uncertain(), previous.node.SawEnd())}
	plan, err := o.planStart(cfg, try)
	if err != nil {
		return errors.Join(err, <-saved)
	}
	t, err := r.openEpoch(cfg, plan, previous)
	if err != nil {
		return errors.Join(err, <-saved)
	}
	if keepsOrdinals(&change.Change, previous.cfg.Cluster.Epoch, cfg.Cluster.Epoch) {
		t.since = previous.since
	}
	o.finishStart(cfg, plan, try)
	r.renewals.note(t.lifecycle, change)
	if err = r.startEpoch(t); err == nil {
		r.own.Move(t.node, t.scheme, cfg)
	}
	err = errors.Join(err, <-saved) // the status shows an epoch only once its files exist
	r.epoch.Store(t)                // also after an error, so that release closes t
	r.retireEpoch(previous, t)
	return err
}

// keepsOrdinals reports whether c alone leads from one epoch to the other, and undoes nothing that was executed.
func keepsOrdinals(c *reconfig.Change, from, to uint32) bool {
	return c.Epoch == to && to == from+1 && c.Survivors == nil && c.Reset == nil
}

// retireEpoch frees an ended epoch. Once these goroutines have returned, nothing refers to it.
func (r *Replica) retireEpoch(ended, current *epochRuntime) {
	r.retiring.Go(func() {
		_ = ended.closeEndpoints() // its callers reconnect
		ended.node.Checkpoints().Close()
	})
	current.workers.Go(func() {
		r.closeLog(ended)
		r.removeOldLogs(current)
	})
}

// removeOldLogs removes the write-ahead logs of the epochs before t, if t has its own. After an error, the next epoch
// or start tries again.
func (r *Replica) removeOldLogs(t *epochRuntime) {
	if !t.node.HasLog() {
		return
	}
	if err := r.opening.dir.RemoveLogsBefore(t.cfg.Cluster.Epoch); err != nil {
		r.opening.Log.Warn("cannot remove the write-ahead log of an earlier epoch; it is no longer needed", "error", err)
	}
}
