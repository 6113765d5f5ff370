package replica

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/health"
)

// Package datadir signs the rosters, and memberloop.Collector exchanges them (docs/spec/succession.md). Neither
// ordering nor recovery waits for the work in this file.

const (
	saveRostersEvery = time.Second      // so that one write usually has all signatures of an epoch
	checkGapsEvery   = 30 * time.Second // an epoch has at least this long to get its signatures
	handOverTime     = 3 * time.Second  // for which a removed replica delays its stop
	// admissionTime is how long a replica waits for its first epoch to begin before it raises a warning.
	admissionTime = 10 * time.Minute
)

// Rosters implements operator.RosterKeeper.
func (m member) Rosters() *succession.Ledger { return m.replica.rosters.Ledger }

var _ operator.RosterCollector = member{}

// OfferRoster implements operator.RosterCollector. A key that has left the cluster will not sign again, so its
// signature is durable before the answer confirms it.
func (m member) OfferRoster(s succession.Signed) error {
	hasLeft := func(one succession.Signature) bool { return s.ID(one.Key[:]) == 0 }
	if slices.ContainsFunc(m.Rosters().AddSignatures(s), hasLeft) && m.replica.opening.dir.SaveRosters() != nil {
		return errors.New("the replica cannot store the signature") // keepRosters logs the cause
	}
	return nil
}

// collectRosters exchanges rosters with the members of an epoch.
func (r *Replica) collectRosters(ctx context.Context, t *epochRuntime) {
	if !r.opening.answers(t.cfg) {
		return
	}
	requests := r.opening.newRequests(t.cfg)
	defer requests.Close()
	// The collector may have backed off for days, so it starts again when a new member has found the epoch's state, and
	// when the replica has new signatures.
	for found := t.lifecycle.found; ; r.rosters.Restart() {
		var running sync.WaitGroup
		attempt, cancel := context.WithCancel(ctx)
		// With former_f, f+1 members can all be Byzantine unless the epoch is known to have begun.
		if c := &t.cfg.Cluster; c.FormerF == 0 || found == nil || len(r.changes.After(0)) > 0 {
			running.Go(func() { r.rosters.Run(attempt, requests, c, t.cfg.Node.ID) })
		}
		select {
		case <-found:
			found = nil
			if origin := reconfig.Origin(r.changes, t.cfg.Cluster.Epoch); origin != nil { // few peers may have its roster
				r.opening.dir.SignRosters(t.cfg, origin)
			}
		case <-t.lifecycle.signed:
		case <-ctx.Done():
		}
		cancel()
		if running.Wait(); ctx.Err() != nil {
			return
		}
	}
}

// handOverRoster signs the roster of a change that has removed the replica, and delivers the signature.
func (r *Replica) handOverRoster(ctx context.Context, t *epochRuntime, removal *reconfig.Document) {
	r.opening.dir.SignRosters(t.cfg, removal)
	requests := r.opening.newRequests(t.cfg)
	defer requests.Close()
	r.rosters.HandOver(ctx, requests, &removal.Change.Next, t.cfg.Key.Public().(ed25519.PublicKey))
}

// signCompleted signs the rosters that have waited for the completion of a forced reconfiguration.
func (r *Replica) signCompleted(t *epochRuntime) {
	if d := reconfig.Origin(r.changes, r.rosters.Ledger.AwaitsCompletion()); d != nil && d.Completed() {
		r.opening.dir.SignRosters(t.cfg, d)
		chans.Wake(t.lifecycle.signed)
	}
}

// keepRosters saves the ledger and maintains the warnings about epochs, until the shutdown begins.
func (r *Replica) keepRosters() {
	o := r.opening
	save, check := time.Tick(saveRostersEvery), time.Tick(checkGapsEvery)
	since := r.epoch.Load().cfg.Cluster.Epoch
	for settled, failing := since, false; ; {
		select {
		case <-save:
			r.signCompleted(r.epoch.Load()) // the completion may have come from a peer
			err := o.dir.SaveRosters()
			if err != nil && !failing {
				o.Log.Warn("cannot store the signed rosters; retrying", "error", err)
			}
			failing = err != nil
		case <-check:
			t := r.epoch.Load()
			running := t.cfg.Cluster.Epoch
			if o.Transport != nil || !o.answers(t.cfg) { // gaps are expected
				since = running + 1
			}
			r.warnOfGap(r.rosters.Ledger.Gap(since, settled))
			r.warnIfNotAdmitted(t)
			settled = running
		case <-r.ctx.Done():
			return
		}
	}
}

func (r *Replica) warnOfGap(epoch uint32) {
	if epoch == 0 {
		r.opening.lacks.End(health.RosterGap)
		return
	}
	r.opening.lacks.Begin(health.RosterGap, fmt.Sprintf("too few replicas have signed that epoch %d began, so programs "+
		"with an older cluster.toml may not find the cluster or verify its receipts: start and upgrade all replicas, "+
		"and finish an interrupted forced change; if this warning stays, give those programs the current file",
		epoch))
}

// warnIfNotAdmitted covers a replica that was set up from a change file. It cannot tell an abandoned change from one
// that operators are still signing, so it keeps running.
func (r *Replica) warnIfNotAdmitted(t *epochRuntime) {
	o, c := r.opening, &t.cfg.Cluster
	waits := t.lifecycle.memory.Load() != nil || t.lifecycle.needsState.Load() && t.lifecycle.checkpoint.Load() == nil
	needsAdmission := o.dir.Joined() || c.FormerF > 0
	if !waits || !needsAdmission || r.rosters.Ledger.Count(c.Epoch, c.Epoch) > 0 || time.Since(o.began) < admissionTime {
		o.lacks.End(health.NotAdmitted)
		return
	}
	o.lacks.Begin(health.NotAdmitted, fmt.Sprintf("too few replicas confirm that epoch %d began with this replica's "+
		"configuration: submit the change that begins it; if that has expired or was abandoned, stop this replica, "+
		"and join again with new keys and a new change; if it has taken effect, use the current cluster.toml", c.Epoch))
}
