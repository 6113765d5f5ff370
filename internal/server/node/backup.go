package node

import (
	"errors"
	"io"
	"path/filepath"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
)

// A backup is a stable checkpoint, and a new cluster begins with one as survivors do (docs/adr/0051-backups.md).

// Snapshots reports whether the replica's checkpoints have the state of its application.
// Until a separate process has attached, the one that ran here before counts.
func (n *Node) Snapshots() bool {
	if kind := n.deliver.Kind(); kind != "" {
		return kind == delivery.WithSnapshots
	}
	n.app.mu.Lock()
	defer n.app.mu.Unlock()
	return n.app.used.Way == app.EnginesWay.String()
}

// Attestation is what the replica can sign of the checkpoint of an ordinal; false if it has none that is stable.
func (n *Node) Attestation(ordinal uint64) (a reconfig.Attestation, ok bool) {
	// Checkpoints of other epochs have other forms. The last one of this epoch has that of the next.
	cut := n.Ending().Cut
	if n.silent || n.Restoring() || ordinal < n.beganAfter() || cut != 0 && ordinal >= cut {
		return a, false
	}
	n.checkpoints.mu.Lock()
	stable := n.checkpoints.newest
	n.checkpoints.mu.Unlock()
	c, err := n.checkpoints.store.Get(ordinal)
	if err != nil || ordinal > stable.Ordinal || ordinal == stable.Ordinal && c.Digest() != stable.Digest {
		return a, false
	}
	a = reconfig.Attestation{Ordinal: ordinal, Digest: c.Digest(), Form: reconfig.FormOf(n.cfg.Cluster)}
	if d := n.origin(); d != nil && d.Change.Survivors.Digest == a.Digest {
		a.Form = d.Change.Survivors.Form
	}
	return a, true
}

// StateOf reads the head of a checkpoint of any cluster: the state of the core, and whether the application's follows.
func StateOf(head []byte) (s *effect.State, snapshot bool, err error) {
	d, _, err := parseHead(head, 0)
	if err != nil {
		return nil, false, err
	}
	return d.State, hasState(d.Content), nil
}

// errOtherBlocks says that what was to be put into a store is not the checkpoint that it was said to be.
var errOtherBlocks = errors.New("the blocks do not match the checkpoint")

// Plant puts a checkpoint into the folder of a replica that does not run, unless that has it, or a later one. from has
// its blocks, one after the other.
func Plant(cfg config.Config, m merkle.Manifest, from io.Reader) error {
	store, err := snapshot.Open(snapshot.Options{
		Dir:   filepath.Join(cfg.Dir, CheckpointFolder),
		Owner: ownerOf(cfg.Cluster.ID, cfg.Cluster.Digest(), byte(cfg.Node.ID)), BlockSize: int(m.BlockSize),
	})
	if err != nil {
		return err
	}
	defer store.Close()
	if len(store.List()) > 0 {
		return nil
	}
	w, err := store.Begin(m.Ordinal)
	if err != nil {
		return err
	}
	defer w.Abort()
	if err := copyBlocks(w, &m, from); err != nil {
		return err
	}
	made, err := w.Commit()
	if err == nil && made != m {
		err = errors.Join(errOtherBlocks, store.Undo(0))
	}
	return err
}

func copyBlocks(w *snapshot.Writer, m *merkle.Manifest, from io.Reader) error {
	if _, err := io.CopyN(w, from, int64(m.HeadBytes)); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, from, int64(m.HeadBlocks())*int64(m.BlockSize)-int64(m.HeadBytes)); err != nil {
		return err
	}
	if err := w.EndHead(); err != nil {
		return err
	}
	_, err := io.Copy(w, from)
	return err
}
