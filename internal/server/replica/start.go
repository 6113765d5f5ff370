package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/storage"
)

// membership.Start decides how a replica starts an epoch. This file supplies its input, carries out the part of the
// plan that precedes the node, and words the refusals.

// ErrStateLoss is prime.ErrStateLoss.
var ErrStateLoss = errors.New("replica may have lost state")

// surveyTime is how long Open waits for one round of answers.
const surveyTime = time.Second

// attempt is the input of a start that is neither in the configuration nor in the directory. It is zero at first.
type attempt struct {
	previous membership.Handoff
	log      membership.Log
	logErr   error // from which log was concluded
}

// setup returns how the replica is configured and opened.
func (o *opening) setup(cfg config.Config) membership.Setup {
	s := membership.SetupOf(&cfg)
	s.OwnTransport, s.NoPort = o.Transport != nil, !o.answers(cfg)
	return s
}

// openDir locks and reads the data directory. It writes nothing in one whose marker rules out a start.
func (o *opening) openDir(cfg config.Config, a app.Application) (err error) {
	if o.dir, err = datadir.Open(cfg.Dir); err != nil {
		return err
	}
	checkpoints.ReclaimIfLow(cfg.Dir, o.Log)
	s, err := o.dir.MarkerSituation(cfg)
	if s.Setup = o.setup(cfg); err == nil && s.CheckMarker() != membership.NotRefused {
		_, unread := o.dir.Chain() // the decision may have needed the chain
		err = cmp.Or(unread, o.errMarker(cfg, s.CheckMarker()))
	}
	if err = cmp.Or(o.dir.CheckApplication(a), err); err == nil {
		err = o.dir.Repair(cfg, s.CanRotate(), o.Log)
	}
	if err != nil {
		o.reclaimAfter(err, cfg.Dir)
		return errors.Join(err, o.dir.Close())
	}
	if err := o.dir.Migrate(); err != nil {
		o.Log.Warn("cannot update the format of the data directory; the next start retries", "error", err)
	}
	return nil
}

// planStart decides how the replica starts the epoch of cfg, and prepares the directory for that.
func (o *opening) planStart(cfg config.Config, a attempt) (p membership.Plan, err error) {
	if err := o.dir.LimitLoss(cfg); err != nil {
		return p, err
	}
	s, err := o.dir.Situation(cfg)
	if err != nil {
		return p, err
	}
	s.Setup, s.Previous, s.Log = o.setup(cfg), a.previous, a.log
	if p = membership.Start(s); p.Survey != membership.NoSurvey {
		s.Answer = o.survey(cfg)
		p = membership.Start(s)
	}
	why := o.describeLoss(&s, p.Record, a)
	if err := o.dir.Prepare(cfg, p, why, o.Log); err != nil {
		return p, err
	}
	switch loss, _ := o.dir.Loss(); { // Situation has verified it
	case p.Refusal == membership.LogRequired:
		return p, a.logErr
	case p.Refusal == membership.CannotRotate:
		return p, errNoRotation(cfg, why)
	case p.Refusal != membership.NotRefused:
		return p, o.errRefused(cfg, p.Refusal)
	case p.Role != membership.Signs && loss != nil:
		o.Log.Warn("this replica takes part in nothing until its peers have certified a new session key",
			"why", why, "since", loss.Since)
	case o.dir.Copied():
		o.Log.Warn("this data directory is a copy of the one in which the replica last ran. If the replica has run since "+
			"the copy was made, it needs a new key; under rules 2 or later its peers can detect that. Never run both copies",
			"folder", cfg.Dir)
	}
	return p, nil
}

// describeLoss returns why the replica needs a new key; empty if it needs none.
func (o *opening) describeLoss(s *membership.Situation, c membership.Cause, a attempt) string {
	switch loss, _ := o.dir.Loss(); {
	case c == membership.NoDurableRun && s.Marker == membership.DamagedMarker:
		return fmt.Sprintf("its start marker, the file %q, is damaged", dirlock.MarkerFile)
	case c == membership.NoDurableRun:
		return "it did not remember what it signed when it ran last"
	case c == membership.LostLog:
		return a.logErr.Error()
	case c == membership.LostKey:
		return "its folder has only its permanent key"
	case loss != nil:
		return loss.Why
	}
	return ""
}

// retry returns the attempt that follows a plan whose node failed to open; false if the error is final.
func (o *opening) retry(p membership.Plan, err error) (attempt, bool) {
	switch {
	case err == nil || p.Role == membership.Silent:
	case p.Role == membership.Salvages:
		o.Log.Warn("the remaining write-ahead log of this replica is unusable", "why", err)
		return attempt{log: membership.LogMissing, logErr: err}, true
	case errors.Is(err, storage.ErrDamaged):
		return attempt{log: membership.LogDamaged, logErr: err}, true
	case errors.Is(err, node.ErrNoLog):
		return attempt{log: membership.LogMissing, logErr: err}, true
	}
	return attempt{}, false
}

// survey asks each peer once whether it has heard of this replica.
func (o *opening) survey(cfg config.Config) membership.Outcome {
	peers := slices.DeleteFunc(membership.PeersOf(&cfg.Cluster), func(p membership.Peer) bool {
		return p.ID == cfg.Node.ID
	})
	var objection atomic.Bool
	timeout := cmp.Or(o.Survey, surveyTime)
	o.fetchReports(context.Background(), cfg, peers, timeout, func(_ membership.Peer, r *membership.Report) {
		if !confirmsNew(cfg, r) {
			objection.Store(true)
		}
	})
	if objection.Load() {
		return membership.Objection
	}
	return membership.NoObjection
}

// confirmsNew reports whether a peer shows that it has heard nothing of this replica in this epoch. A peer that is in
// another epoch, replays its log or has lost state shows nothing.
func confirmsNew(cfg config.Config, r *membership.Report) bool {
	heard := membership.WitnessOf(r, group.ID(r.Replica)).Heard
	return r.Epoch == cfg.Cluster.Epoch && len(heard) == len(cfg.Cluster.Replicas) && heard[cfg.Node.ID-1] == 0
}

// errRefused explains a refusal.
func (o *opening) errRefused(cfg config.Config, r membership.Refusal) error {
	blank := func(why, remedy string) error {
		return fmt.Errorf("%w: nothing in %s shows whether r%d has run before, and %s; %s; if it has, mount or "+
			"restore its whole data directory, or %s", ErrStateLoss, cfg.Dir, cfg.Node.ID, why, ifNew(cfg), remedy)
	}
	switch r {
	case membership.WasDurable, membership.WasEphemeral, membership.CannotAwaitReset:
		return o.errMarker(cfg, r)
	case membership.CopyWithoutPort:
		return fmt.Errorf("%w: %s is a copy, and the replica cannot ask whether it has run since: %s; open "+
			"the replicas without WithoutClients, or, %s", ErrStateLoss, cfg.Dir, o.noPort(), ifMoved(cfg))
	case membership.BlankAlone:
		return blank("it has no peer to ask", "restore a backup")
	case membership.BlankWithoutPort:
		return blank("it cannot ask its peers: "+o.noPort(), "open the replicas with their own links or client ports")
	case membership.BlankUntracked:
		return blank("under rules 1 its peers cannot tell", "replace the replica with prime change --replace-replica")
	}
	return fmt.Errorf("%w: %s does not show what r%d has signed, and the replica cannot ask its peers; open it with its "+
		"own links, or replace it", ErrStateLoss, cfg.Dir, cfg.Node.ID)
}

// errMarker explains a refusal of membership.Situation.CheckMarker.
func (o *opening) errMarker(cfg config.Config, r membership.Refusal) error {
	err := o.dir.MarkerError(cfg.Node.Storage.Mode == config.StorageDurable)
	switch {
	case r == membership.CannotAwaitReset:
		return fmt.Errorf("%w: a replica has run in %s, and cannot wait for the cluster's reset: %s; open all "+
			"replicas without WithoutClients", dirlock.ErrUsed, cfg.Dir, o.noPort())
	case o.Transport != nil:
		return fmt.Errorf("%w. With WithTransport a replica cannot get a new key", err)
	case !o.answers(cfg):
		return fmt.Errorf("%w. With WithoutClients and no direct links a replica does not get a new key", err)
	}
	return err
}

// errNoRotation is the error of a replica with a transport of the program that needs a new key.
func errNoRotation(cfg config.Config, why string) error {
	return fmt.Errorf("%w: %s, and with WithTransport r%d cannot get a new key; restore its whole data directory, or "+
		"open the replicas without WithTransport until it has a new key", ErrStateLoss, why, cfg.Node.ID)
}

func ifNew(cfg config.Config) string {
	action := "create the file "
	if len(cfg.Cluster.Replicas) == 1 {
		action = "run " + shell.Command("prime", "first-start", "--dir", cfg.Dir) + ", which creates "
	}
	return "if it has never run, " + action + filepath.Join(cfg.Dir, config.NewFile) +
		" (in Go, call config.MarkNew once)"
}

func ifMoved(cfg config.Config) string {
	return "if the copy is complete and the replica has not run since it was made, run " +
		shell.Command("prime", "confirm-move", "--dir", cfg.Dir) + ", which creates " +
		filepath.Join(cfg.Dir, datadir.MovedFile)
}
