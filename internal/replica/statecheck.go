package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/durable"
	"github.com/primebft/prime/internal/marker"
	"github.com/primebft/prime/internal/membership"
	"github.com/primebft/prime/internal/node"
	"github.com/primebft/prime/internal/operator"
)

// A replica that has lost state must not sign again with the same key in the same epoch. This file decides how a
// starting replica rules that out. docs/storage.md has the table.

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
func (o *opening) chooseStateCheck(cfg config.Config, folder *marker.Folder) (stateCheck, error) {
	if o.asks(cfg) && o.Transport == nil {
		return askPeers, nil
	}
	if lost, err := pendingRekey(cfg); err != nil || lost != nil || !cfg.Speaks() { // the loss is known already
		return directoryOnly, err
	}
	switch {
	case folder.Copied():
		return o.checkCopy(cfg)
	case folder.Used():
		return directoryOnly, nil
	case cfg.New():
		return o.checkNew(cfg), nil
	}
	return o.checkBlank(cfg)
}

// checkCopy selects the check for a directory that is a copy of the one in which the replica last ran.
func (o *opening) checkCopy(cfg config.Config) (stateCheck, error) {
	// Without witnesses no copy could ever be confirmed, and copying is the only way to move the replica.
	if _, err := os.Lstat(filepath.Join(cfg.Dir, movedFile)); err == nil || !hasWitnesses(cfg) {
		return acceptDirectory, nil
	}
	if o.asks(cfg) {
		return askPeers, nil
	}
	return directoryOnly, fmt.Errorf("%w: %s is a copy, and the replica cannot ask whether it has run since: %s; open "+
		"the replicas without WithoutClients, or, %s", node.ErrStateLoss, cfg.Dir, o.noPort(), ifMoved(cfg))
}

// checkNew selects the check for a directory that claims to be new, as every directory does whose program keeps the
// configuration elsewhere. The peers' client ports may be unreachable by design, so the replica waits for them only if
// one of them contradicts that claim.
func (o *opening) checkNew(cfg config.Config) stateCheck {
	self := cfg.Node.ID - 1
	heard := func(r *membership.Report) bool { return self < len(r.Heard) && r.Heard[self] > 0 }
	if o.asks(cfg) && len(o.survey(cfg, heard)) > 0 {
		return askPeers
	}
	return directoryOnly
}

// checkBlank selects the check for a directory that has a configuration and keys, but is neither new nor used.
func (o *opening) checkBlank(cfg config.Config) (stateCheck, error) {
	refuse := func(why, remedy string) (stateCheck, error) {
		return directoryOnly, fmt.Errorf("%w: nothing in %s shows whether r%d has run before, and %s; if it has never run, "+
			"create the file %s; if it has, put its whole directory back, or %s", node.ErrStateLoss, cfg.Dir, cfg.Node.ID, why,
			filepath.Join(cfg.Dir, config.NewFile), remedy)
	}
	switch {
	case o.asks(cfg):
		return askPeers, nil
	case cfg.Cluster.Rules > config.ReleaseRules && len(cfg.Cluster.Replicas) == 1:
		return refuse("it has no peer to ask", "restore a backup")
	case !o.answers(cfg):
		return refuse("it cannot ask its peers: "+o.noPort(), "open the replicas with their own links or client ports")
	}
	// Rules 1. Release 1 does not mark a directory as new, and its replicas answer no questions, so only evidence that the
	// cluster has begun can refuse the start.
	if begun := o.survey(cfg, func(r *membership.Report) bool { return r.Executed > 0 }); len(begun) > 0 {
		return refuse(fmt.Sprintf("r%d has executed updates, and under rules 1 cannot tell whether this replica voted",
			begun[0]), "replace the replica with prime change --replace-replica")
	}
	o.Log.Warn("under rules 1 this replica cannot verify that it has never run, and starts as a new one; if it has lost "+
		"its disk, stop it and replace it", "directory", cfg.Dir)
	return acceptDirectory, nil
}

// survey asks each peer once for its state. It returns, ascending, those in the same epoch whose report matches.
func (o *opening) survey(cfg config.Config, matches func(*membership.Report) bool) (ids []int) {
	requests := &operator.Requests{Own: cfg.Key, Asker: o.asker(cfg)}
	defer requests.Close()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, r := range cfg.Cluster.Replicas {
		if r.ID == cfg.Node.ID {
			continue
		}
		to := membership.Peer{ID: r.ID, Key: string(r.PublicKey), Links: r.PeerAddress, Clients: r.ClientAddress}
		asking.Go(func() {
			a := requests.Ask(context.Background(), &membership.Request{Patience: cmp.Or(o.Survey, surveyTime),
				Question: membership.Question{Topic: membership.AskReport, To: to}})
			if a.Err == nil && a.Report.Epoch == cfg.Cluster.Epoch && matches(a.Report) {
				mu.Lock()
				defer mu.Unlock()
				ids = append(ids, r.ID)
			}
		})
	}
	asking.Wait()
	slices.Sort(ids)
	return ids
}

// consumeMoved removes movedFile before the replica signs, so that no later copy of the directory carries it.
func consumeMoved(cfg config.Config) error {
	err := os.Remove(filepath.Join(cfg.Dir, movedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err = errors.Join(err, durable.SyncFolder(cfg.Dir)); err != nil {
		return fmt.Errorf("cannot remove the file %q: %w; the data directory must be writable", movedFile, err)
	}
	return nil
}

// errNoRotation is the error of a replica with a transport of the program that needs a new key.
func errNoRotation(cfg config.Config, why string) error {
	return fmt.Errorf("%w: %s, and with WithTransport r%d cannot get a new key; put its whole directory back, or open "+
		"the replicas without WithTransport until it has one", node.ErrStateLoss, why, cfg.Node.ID)
}

func ifMoved(cfg config.Config) string {
	return "if the copy is complete and the replica has not run since it was made, create the file " +
		filepath.Join(cfg.Dir, movedFile)
}
