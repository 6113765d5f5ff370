package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/node"
)

// ErrRemoved is prime.ErrRemoved.
var ErrRemoved = node.ErrRemoved

// ErrEpochEnded is prime.ErrEpochEnded.
var ErrEpochEnded = errors.New("the epoch that the replica's transport serves has ended")

// errEpochEnded tells a program with its own transport that the replica's directory has a newer configuration, cfg.
func errEpochEnded(cfg config.Config) error {
	return fmt.Errorf("%w: the cluster is in epoch %d; load %s, create a transport for it, and open the replica again",
		ErrEpochEnded, cfg.Cluster.Epoch, filepath.Join(cfg.Dir, config.ClusterFile))
}

// run follows the replica from epoch to epoch, until it ends, and passes the end of the application or of the node on
// to whoever waits for results.
func (r *Replica) run() {
	defer close(r.ended)
	for {
		t := r.epoch.Load()
		if next := r.runEpoch(t); next != nil && r.goOn(t, next) {
			continue
		}
		r.own.End(t.why())
		<-t.node.Done()
		_ = t.end()
		r.former.Wait()
		// Before the control socket closes: whoever finds nobody there reads how the replica ended.
		if err := r.opening.last.End(r.Err()); err != nil {
			r.opening.Log.Warn("cannot record this run; prime status will not show why the replica stopped", "error", err)
		}
		if r.control != nil { // the last: those who wait there have their results
			_ = r.control.Close()
		}
		_ = r.opening.close()
		return
	}
}

// runEpoch waits until an epoch ends, and returns the change with which the next epoch begins; nil if the replica ends.
func (r *Replica) runEpoch(t *epochRuntime) *reconfig.Document {
	ctx, cancel := context.WithCancel(context.Background())
	follow, looking := make(chan *reconfig.Document, 1), sync.WaitGroup{}
	defer t.lifecycle.announcing.Wait()
	defer looking.Wait()
	defer cancel()
	t.lifecycle.Self, t.lifecycle.node = t.self, t.node
	t.lifecycle.Obey = func(out *membership.Output) bool { return r.obey(ctx, t, out, follow) }
	t.node.OnEnding(t.lifecycle.Wake)
	looking.Go(r.comparePeers(ctx, t))
	looking.Go(func() {
		if t.lifecycle.Run(ctx); t.fatal != nil {
			r.abort(t, t.fatal)
		}
	})
	app, over := t.node.AppDone(), t.node.Over()
	for {
		select {
		case <-over:
			over = nil
			t.lifecycle.Wake()
		case d := <-follow:
			return d
		case d := <-r.called:
			if d.Change.Epoch > t.cfg.Cluster.Epoch {
				r.opening.Log.Warn("operators forced a reconfiguration; the surviving replicas begin the next epoch",
					"epoch", d.Change.Epoch, "after", d.Change.Survivors.Ordinal)
				return d
			}
		case <-app: // nobody here gets a result any more, but the replica orders on
			app = nil
			r.own.End(t.why())
		case <-t.node.Done():
			return nil
		}
	}
}

// abort ends the replica with an error, unless it is leaving the epoch or has an error already.
func (r *Replica) abort(t *epochRuntime, err error) {
	r.mu.Lock()
	first := !r.closing && r.epoch.Load() == t && r.failed.CompareAndSwap(nil, &err)
	r.closing = r.closing || first
	r.mu.Unlock()
	if !first {
		return
	}
	if errors.Is(err, ErrReset) {
		r.opening.Log.Warn("too many replicas have lost their state in this epoch: the cluster is reset and starts empty",
			"epoch", t.cfg.Cluster.Epoch, "executed", t.node.Status().Executed)
		if _, err := r.opening.dir.Adopt(t.cfg); err == nil { // the program may create a transport from these files
			_ = r.opening.dir.SaveConfig() // otherwise the next start writes them
		}
	} else {
		r.opening.Log.Error("this replica is stopping", "error", err)
	}
	_ = t.node.CloseNow()
}

// why is why there are no more results.
func (t *epochRuntime) why() error {
	if err := t.node.Err(); err != nil {
		return err
	}
	select {
	case <-t.node.Stopped():
		return node.ErrClosed
	default:
		return fmt.Errorf("%w: %s", node.ErrApplication, t.node.State())
	}
}

// goOn goes on in the epoch that a change has begun; false if the replica ends.
func (r *Replica) goOn(t *epochRuntime, d *reconfig.Document) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closing {
		return false
	}
	r.own.Pause()
	t.move()
	heir, err := t.node.Leave()
	if err == nil {
		err = r.enter(t, d, heir)
	}
	r.former.Go(func() { _ = t.end() }) // those whom it has answered until now ask again
	if err == nil {
		return true
	}
	_ = heir.Close()
	r.failed.Store(&err)
	switch {
	case errors.Is(err, ErrRemoved):
		r.opening.Log.Warn("operators removed this replica from the cluster; it is stopping")
	case errors.Is(err, ErrGivenUp), errors.Is(err, ErrEpochEnded):
		r.opening.Log.Warn("this replica must be restarted", "why", err)
	default:
		r.opening.Log.Error("this replica cannot enter the next epoch; restart it", "error", err)
	}
	return false
}

// enter begins the next epoch.
func (r *Replica) enter(t *epochRuntime, d *reconfig.Document, heir *node.Heir) error {
	if err := r.opening.noteLossInDoubt(t, d); err != nil {
		return err
	}
	if err := t.accept(r.changes, d); err != nil {
		return err
	}
	cfg, err := r.opening.dir.Adopt(t.cfg)
	if err = cmp.Or(err, t.rolledBack(d)); err != nil {
		return err
	}
	if r.opening.Transport != nil {
		return errors.Join(errEpochEnded(cfg), r.opening.dir.SaveConfig())
	}
	kept := make(chan error, 1) // a start that does not find them makes them again
	go func() { kept <- r.opening.dir.SaveConfig() }()
	r.opening.follow(cfg)
	try := attempt{previous: t.plan.Handoff(t.uncertain(), t.node.SawEnd())}
	plan, err := r.opening.planStart(cfg, try)
	if err != nil {
		return errors.Join(err, <-kept)
	}
	next, err := r.opening.begin(cfg, r.app, plan, r.changes, nil, heir)
	if err != nil {
		return errors.Join(err, <-kept)
	}
	r.opening.finishStart(cfg, plan, try)
	scheme, err := next.scheme()
	if err == nil {
		err = next.serve(r)
	}
	if err != nil {
		return errors.Join(err, <-kept, next.end(), next.node.CloseNow())
	}
	r.renewals.note(next.lifecycle, d)
	r.attend(next)
	r.own.Move(next.node, scheme, cfg)
	if err := <-kept; err != nil {
		return errors.Join(err, next.end(), next.node.CloseNow())
	}
	r.epoch.Store(next)
	return nil
}
