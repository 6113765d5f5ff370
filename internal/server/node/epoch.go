package node

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/vfs"
)

// EndingFile, in a replica's folder, says how the epoch ends, or how the one before did.
const EndingFile = "ending.json"

// readEnding reads EndingFile; what it says is zero if there is none.
func readEnding(dir string) (e host.Ended, err error) {
	path := filepath.Join(dir, EndingFile)
	text, err := vfs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return e, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &e)
	}
	if err != nil {
		return e, fmt.Errorf("%w: cannot read %s, which records where an epoch ends: %w; restore the file from a backup, "+
			"or replace the replica", ErrStorage, path, err)
	}
	return e, nil
}

// keepEnding makes durable how the epoch ends. Whatever follows from that may be in the log next.
func (n *Node) keepEnding(e host.Ending) {
	text, err := json.Marshal(host.Ended{Epoch: n.epoch, Ending: e})
	if err == nil && n.durable() { // an ephemeral replica passes it on in its Heir
		err = n.folder.Write(EndingFile, append(text, '\n'))
	}
	if err != nil {
		n.broke(fmt.Errorf("cannot record the end of the epoch: %w", err))
		return
	}
	n.ending.Store(&e)
	if f := n.onEnding.Load(); f != nil {
		(*f)()
	}
	switch {
	case e.Agreed: // and the replica says that
	case e.Cut == 0:
		n.log.Info("reconfiguration ordered; the next epoch begins after the next checkpoint", "decided", e.Decided)
	default:
		n.log.Info("reached the last ordinal of this epoch; the next epoch begins when a quorum has the checkpoint",
			"last", e.Cut)
	}
}

// ends does what follows from the end of the epoch. Only the loop calls it.
func (n *Node) ends(out *host.Output) {
	if out.Ending != nil {
		n.keepEnding(*out.Ending)
	}
	if out.Fill {
		n.fill()
	}
	if out.Over {
		n.log.Info("a quorum has the last checkpoint of this epoch", "epoch", n.epoch)
		close(n.over)
	}
}

// OnEnding sets what is called when more is known of how the epoch ends. It must not wait.
func (n *Node) OnEnding(f func()) { n.onEnding.Store(&f) }

// Learned says that a change is here by now that the cluster has decided.
func (n *Node) Learned() { n.loop.events.put(1, n.loop.host.Learned) }

// OnFill sets what is called when an update with the payload host.Filler is to be submitted. It must not wait.
func (n *Node) OnFill(f func()) { n.onFill.Store(&f) }

func (n *Node) fill() {
	if f := n.onFill.Load(); f != nil {
		(*f)()
	}
}

// fillAgain has another filler submitted once a second until the last checkpoint is due: one may have been lost.
func (n *Node) fillAgain(clock.Instant) {
	if e := n.loop.host.Ending(); e.Decided != 0 && e.Cut == 0 {
		n.fill()
	}
}

// Ending is how the epoch ends, as far as that is decided.
func (n *Node) Ending() host.Ending {
	if e := n.ending.Load(); e != nil {
		return *e
	}
	return host.Ending{}
}

// Over is closed when the epoch has ended and the replica may leave it.
func (n *Node) Over() <-chan struct{} { return n.over }

// Ballot knows which updates end the epoch.
func (n *Node) Ballot() *reconfig.Ballot { return n.shared.Ballot() }

// goOn lets a core that has seen nothing of its epoch begin where the one before ended, if this replica was there.
// False says that it has to get the cluster's state from others first. Only the loop calls it.
func (n *Node) goOn(now clock.Instant) bool {
	if n.loop.host.Begins(n.first) {
		return true
	}
	from := n.inherited()
	if from == nil {
		n.log.Info("this replica has no state yet; fetching it from its peers")
		return false
	}
	l, err := n.checkpoints.read(from)
	if err != nil {
		n.broke(fmt.Errorf("cannot read the initial state of the epoch: %w", err))
		return true
	}
	m := from.Manifest()
	newest := transfer.Target{Ordinal: m.Ordinal, Digest: m.Digest()}
	n.log.Info("entering the next epoch", "epoch", n.epoch, "after", newest.Ordinal)
	n.checkpoints.known(newest)
	n.loop.host.Fetched(now, l.Due.State, newest.Digest)
	return true
}

// seekAgain is how often a replica without a state asks what the newest one is.
const seekAgain = time.Second

// seek fetches the newest state of the cluster until the core has one.
func (n *Node) seek() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-n.stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	again := time.NewTicker(seekAgain)
	defer again.Stop()
	for last := (transfer.Target{}); n.Restoring(); {
		if newest, ok := n.newest(ctx); ok && newest != last {
			last = newest
			n.checkpoints.known(newest)
			n.checkpoints.fetching.Store(newest.Ordinal)
			n.checkpoints.agent.Fetch(newest)
		}
		select {
		case <-again.C:
		case <-n.stop:
			return
		}
	}
}

// Newest is the newest checkpoint that a quorum has and this replica, too; zero if there is none.
func (n *Node) Newest() (t transfer.Target) {
	n.checkpoints.mu.Lock()
	t = n.checkpoints.newest
	n.checkpoints.mu.Unlock()
	if n.checkpoints.store.Find(t.Digest) == nil {
		return transfer.Target{}
	}
	return t
}

// HasLast reports whether the last checkpoint of the epoch is here, whoever else has it.
func (n *Node) HasLast() bool {
	cut := n.Ending().Cut
	if cut == 0 {
		return false
	}
	_, err := n.checkpoints.store.Get(cut)
	return err == nil
}

// formerOwners are those of checkpoints that were made in earlier epochs. A replica may have had another number then.
func (n *Node) formerOwners() (all [][32]byte) {
	if n.changes == nil {
		return nil
	}
	for _, d := range n.changes.After(0) {
		if d.Change.Epoch > n.epoch {
			break
		}
		for id := 1; id <= group.MaxReplicas; id++ {
			all = append(all, ownerOf(n.cfg.Cluster.ID, d.Change.Before, byte(id)))
		}
	}
	return all
}

// ownerOf is whose checkpoints they are: of a replica, under a configuration.
func ownerOf(cluster, digest [32]byte, self byte) [32]byte {
	b := append([]byte("prime-checkpoints-v1\x00"), cluster[:]...)
	return sha256.Sum256(append(append(b, digest[:]...), self))
}
