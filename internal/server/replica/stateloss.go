package replica

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/node"
)

// Forget is prime.Forget.
func Forget(cfg config.Config, why string) error {
	if err := node.CheckBuild(cfg); err != nil {
		return err
	}
	dir, err := datadir.Open(cfg.Dir)
	if err != nil {
		return err
	}
	s, err := dir.MarkerSituation(cfg)
	// A new key is also the remedy for a damaged marker, and for an ephemeral run.
	if !(s.Durable && s.Marker == membership.DamagedMarker || s.Rejoins() && s.Marker != membership.DurableMarker) {
		err = cmp.Or(err, dir.MarkerError(s.Durable))
	}
	if s.Durable && s.Alone {
		err = &config.Problem{File: cfg.Dir,
			What:   "cannot recover the only replica of a cluster: no other replica has its state",
			Remedy: "create a new cluster with prime init, and load a backup into it with prime restore"}
	}
	if err == nil {
		err = dir.DropRosters()
	}
	if err == nil {
		err = dir.Forget(cfg, why)
	}
	return errors.Join(err, dir.Close())
}

// confirmFirstStart carries out prime first-start, and returns the message for the operator.
func (r *Replica) confirmFirstStart() (string, error) {
	t := r.epoch.Load()
	l, self := t.lifecycle, t.cfg.Node.ID
	question := l.memory.Load()
	switch witness := l.earlierRun.Load(); {
	case question == nil && t.plan.Blank && !l.stateLost.Load() && t.node.Uncertain():
		return "", fmt.Errorf("r%d has not begun to ask its peers yet; repeat the command", self)
	case question == nil || !question.Blank:
		return fmt.Sprintf("r%d does not wait for a first start, so nothing was changed; it is %s", self,
			t.node.State()), nil
	case witness != 0:
		return "", fmt.Errorf("cannot start r%d as a new replica: r%d reports that it has run before; see \"Recover "+
			"from quorum loss\" in docs/operate/recover-cluster.md, or, if the cluster is new, stop the faulty r%[2]d",
			self, witness)
	}
	if err := r.opening.dir.MarkNew(); err != nil {
		return "", fmt.Errorf("cannot mark r%d as new: %w; the data directory must be writable", self, err)
	}
	confirmed := *question
	confirmed.New, confirmed.Blank = true, false
	l.memory.CompareAndSwap(question, &confirmed) // otherwise the check has just ended
	l.Wake()
	r.opening.Log.Info("an operator confirmed that this replica has never run")
	return fmt.Sprintf("r%d starts as a new replica", self), nil
}

// uncertain reports whether a replica that was to sign in this epoch still suspects state loss, or has detected it.
func (t *epochRuntime) uncertain() bool { return t.node.Uncertain() || t.lifecycle.stateLost.Load() }

// noteLossInDoubt records a loss if an uncertain replica has only its identity key for the epoch that d begins.
func (o *opening) noteLossInDoubt(t *epochRuntime, d *reconfig.Document) error {
	next, keys := t.cfg, o.dir.Keys()
	next.Cluster = d.Change.Next
	if !t.uncertain() || keys.FindSelf(&next) || !keys.FindPermanent(&next) {
		return nil
	}
	return o.dir.RecordLoss(t.cfg, membership.Loss{}, "it was renewed since its folder was copied")
}

// finishStart makes the writes of a plan that follow the opening of the log. The next start repeats any that fail.
func (o *opening) finishStart(cfg config.Config, p membership.Plan, a attempt) {
	if loss, _ := o.dir.Loss(); p.Withdraw && !(p.Blank && loss.Precedes(cfg)) {
		if loss.Epoch == 0 || loss.Epoch >= cfg.Cluster.Epoch {
			o.Log.Info("the write-ahead log is available again; this replica has lost no state")
		} else if o.setup(cfg).Rejoins() {
			_ = o.dir.DropNewKey(loss) // otherwise the next key rotation removes it
		} else {
			o.Log.Info("this replica resumes because it no longer needs the missing write-ahead log",
				"epoch", cfg.Cluster.Epoch)
		}
		if err := o.dir.WithdrawLoss(); err != nil {
			o.Log.Warn("cannot remove the file that records that this replica needs a new key", "error", err)
		}
	}
	if a.previous == (membership.Handoff{}) && cfg.Node.Storage.Mode == config.StorageDurable {
		if err := o.dir.KeepStarted(cfg); err != nil {
			o.Log.Warn("cannot save a copy of cluster.toml; errors about later edits will not show the differences",
				"error", err)
		}
	}
}
