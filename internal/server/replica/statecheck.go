package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// A replica that has lost state must not sign again with the same key in the same epoch. This file decides how a
// starting replica rules that out. docs/internals/operational-details.md has the table.

// movedFile, in a copied data directory, is the operator's statement that the copy is complete and that the replica has
// not run since it was made. It counts where the replica cannot rely on asking its peers. A start removes it.
const movedFile = "moved"

// surveyTime is how long Open waits for one round of answers.
const surveyTime = time.Second

// stateCheck is how a starting replica learns whether it has lost state.
type stateCheck int

const (
	directoryOnly   stateCheck = iota // it starts only if its directory is new, or the one in which it last ran
	askPeers                          // it signs nothing until enough peers have answered
	acceptDirectory                   // its directory is doubtful, and is accepted without the peers' confirmation
)

// chooseStateCheck selects the check for a start, or returns why the replica must not start.
func (o *opening) chooseStateCheck(cfg config.Config, folder *dirlock.Folder) (stateCheck, error) {
	if o.asks(cfg) && o.Transport == nil {
		return askPeers, nil
	}
	switch {
	case !cfg.Speaks(): // it has no key to sign with
		return directoryOnly, nil
	case folder.Copied():
		return o.checkCopy(cfg)
	case folder.Used(), cfg.New():
		return o.checkNew(cfg), nil
	}
	if lost, err := pendingRekey(cfg); err != nil || lost != nil { // the loss is known already
		return directoryOnly, err
	}
	return o.checkBlank(cfg)
}

// checkCopy selects the check for a directory that is a copy of the one in which the replica last ran.
func (o *opening) checkCopy(cfg config.Config) (stateCheck, error) {
	// Without witnesses no copy could ever be confirmed, and copying is the only way to move the replica.
	if _, err := vfs.Lstat(filepath.Join(cfg.Dir, movedFile)); err == nil || !hasWitnesses(cfg) {
		return acceptDirectory, nil
	}
	if o.asks(cfg) {
		return askPeers, nil
	}
	return directoryOnly, fmt.Errorf("%w: %s is a copy, and the replica cannot ask whether it has run since: %s; open "+
		"the replicas without WithoutClients, or, %s", node.ErrStateLoss, cfg.Dir, o.noPort(), ifMoved(cfg))
}

// checkNew selects the check for a directory that may claim that the replica has signed nothing in this epoch. A new
// one does, and so does a used one whose log is empty: an earlier check may not have finished. The node ignores
// askPeers if the log is not empty. The peers' client ports may be unreachable by design, so the replica does not wait
// for peers that are silent. It waits if any answer fails to confirm the claim.
func (o *opening) checkNew(cfg config.Config) stateCheck {
	if o.asks(cfg) && len(o.survey(cfg, func(r *membership.Report) bool { return !confirmsNew(cfg, r) })) > 0 {
		return askPeers
	}
	return directoryOnly
}

// confirmsNew reports whether a peer shows that it has heard nothing of this replica in this epoch. A peer that is in
// another epoch, replays its log or has lost state shows nothing.
func confirmsNew(cfg config.Config, r *membership.Report) bool {
	heard := membership.WitnessOf(r, group.ID(r.Replica)).Heard
	return r.Epoch == cfg.Cluster.Epoch && len(heard) == len(cfg.Cluster.Replicas) && heard[cfg.Node.ID-1] == 0
}

// checkBlank selects the check for a directory that has a configuration and keys, but is neither new nor used.
func (o *opening) checkBlank(cfg config.Config) (stateCheck, error) {
	refuse := func(why, remedy string) (stateCheck, error) {
		return directoryOnly, fmt.Errorf("%w: nothing in %s shows whether r%d has run before, and %s; if it has never "+
			"run, create the file %s; if it has, restore its whole data directory, or %s",
			node.ErrStateLoss, cfg.Dir, cfg.Node.ID, why, filepath.Join(cfg.Dir, config.NewFile), remedy)
	}
	switch {
	case o.asks(cfg):
		return askPeers, nil
	case feature.StateLossCheck.In(cfg.Cluster.Rules) && len(cfg.Cluster.Replicas) == 1:
		return refuse("it has no peer to ask", "restore a backup")
	case !o.answers(cfg):
		return refuse("it cannot ask its peers: "+o.noPort(), "open the replicas with their own links or client ports")
	}
	// Rules 1. Release 1 does not mark a directory as new, and its replicas answer no questions, so only evidence that the
	// cluster has begun can refuse the start.
	begun := o.survey(cfg, func(r *membership.Report) bool {
		return r.Epoch > cfg.Cluster.Epoch || r.Epoch == cfg.Cluster.Epoch && r.Executed > 0
	})
	if len(begun) > 0 {
		return refuse(fmt.Sprintf("r%d has executed updates, and under rules 1 cannot tell whether this replica voted",
			begun[0]), "replace the replica with prime change --replace-replica")
	}
	o.Log.Warn("under rules 1 this replica cannot verify that it has never run, and starts as a new one; if it has lost "+
		"its disk, stop it and replace it", "directory", cfg.Dir)
	return acceptDirectory, nil
}

// survey asks each peer once for its state. It returns, ascending, those whose report matches.
func (o *opening) survey(cfg config.Config, matches func(*membership.Report) bool) (ids []int) {
	peers := slices.DeleteFunc(membership.PeersOf(&cfg.Cluster), func(p membership.Peer) bool {
		return p.ID == cfg.Node.ID
	})
	var mu sync.Mutex
	timeout := cmp.Or(o.Survey, surveyTime)
	o.fetchReports(context.Background(), cfg, peers, timeout, func(from membership.Peer, r *membership.Report) {
		if matches(r) {
			mu.Lock()
			defer mu.Unlock()
			ids = append(ids, from.ID)
		}
	})
	slices.Sort(ids)
	return ids
}

// consumeMoved removes movedFile before the replica signs, so that no later copy of the directory carries it. If the
// copy was accepted, the marker records that at once: the rest of the start may fail and be repeated.
func (o *opening) consumeMoved(cfg config.Config, folder *dirlock.Folder) error {
	err := vfs.Remove(filepath.Join(cfg.Dir, movedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err = errors.Join(err, fsutil.SyncFolder(cfg.Dir)); err != nil {
		return fmt.Errorf("cannot remove the file %q: %w; the data directory must be writable", movedFile, err)
	}
	if o.check == acceptDirectory && folder.Copied() {
		return folder.Stay()
	}
	return nil
}

// errNoRotation is the error of a replica with a transport of the program that needs a new key.
func errNoRotation(cfg config.Config, why string) error {
	return fmt.Errorf("%w: %s, and with WithTransport r%d cannot get a new key; restore its whole data directory, or "+
		"open the replicas without WithTransport until it has a new key", node.ErrStateLoss, why, cfg.Node.ID)
}

func ifMoved(cfg config.Config) string {
	return "if the copy is complete and the replica has not run since it was made, create the file " +
		filepath.Join(cfg.Dir, movedFile)
}
