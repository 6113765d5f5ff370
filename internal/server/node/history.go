package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// HistoryFile, in a durable replica's folder, has the records of the running epoch, for an application that has no way
// to its state but to be given all of them again (docs/adr/0030-histories.md).
const HistoryFile = "history"

// openHistory begins the history of an application that needs one, in a cluster whose operators can end the epoch.
func (n *Node) openHistory(a app.Application, o Options) error {
	if !n.durable() {
		return nil
	}
	options := history.Options{
		Path: filepath.Join(n.cfg.Dir, HistoryFile), Disk: o.Disk, MaxBytes: int64(n.cfg.Node.Storage.MaxBytes),
	}
	_, err := reconfig.ReadOperators(n.cfg.Dir)
	changes := n.changes != nil && (n.epoch > n.first || !errors.Is(err, fs.ErrNotExist))
	if changes && !n.outlives(a) {
		n.history, err = history.Create(options)
	} else {
		err = history.Remove(options)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	return nil
}

// outlives reports whether the application can get its state without every record, in this epoch.
func (n *Node) outlives(a app.Application) bool {
	return delivery.Outlives(a, n.cfg.Cluster.ApplicationVersion)
}

// Outlives says, as an error, what keeps the replica from writing the checkpoint with which the next epoch begins.
func (n *Node) Outlives(a app.Application) error {
	if err := n.CheckpointRoom(); err != nil || n.outlives(a) {
		return err
	}
	if !n.durable() {
		return fmt.Errorf("r%d cannot write the last checkpoint of an epoch: it is ephemeral, so it keeps no records, and "+
			"its application has no snapshots; reconfigure the cluster with --absent r%d, and the replica will follow",
			n.self, n.self)
	}
	if n.history == nil {
		return fmt.Errorf("r%d must be restarted once before a reconfiguration: its application has no snapshots and so "+
			"needs all records, which a replica keeps only if operators are installed when it starts", n.self)
	}
	return nil
}

// CheckpointRoom returns an error if the checkpoints of an ephemeral replica do not fit in its memory. Two have to fit:
// a stable one and the next.
func (n *Node) CheckpointRoom() error {
	if stats, _ := n.checkpoints.status(); n.durable() || !n.checkpoints.full.Load() && stats.Bytes <= ephemeralRoom/2 {
		return nil
	}
	return fmt.Errorf("r%d cannot keep checkpoints: it is ephemeral, and they do not fit in its %d MiB of memory, so it "+
		"can neither catch up from one nor enter the next epoch; make it durable", n.self, ephemeralRoom>>20)
}

// noteRoom records whether a checkpoint that was written or fetched fitted into the store.
func (c *checkpoints) noteRoom(err error) {
	if err == nil || errors.Is(err, snapshot.ErrFull) {
		c.full.Store(err != nil)
	}
}

// historyForPeers is the ordinal of the checkpoint with which the epoch began, if that is here with a history and the
// replica has no history file; otherwise 0. The replica keeps that checkpoint, because a peer with an application
// without snapshots in its process can only join with it, and needs f+1 peers that report it.
func (n *Node) historyForPeers(a app.Application, store *snapshot.Store) uint64 {
	if n.history != nil || n.outlives(a) && !delivery.IsProcess(a) {
		return 0
	}
	if content, err := contentAt(store, n.beganAfter()); err != nil || content != delivery.History {
		return 0
	}
	return n.beganAfter()
}

// Began is the checkpoint with which the epoch began, if it has the application's records; zero if there is none here.
func (n *Node) Began() (t transfer.Target) {
	ordinal := n.began
	if n.history != nil {
		ordinal = n.history.Base()
	}
	if ordinal == 0 || n.Restoring() {
		return t
	}
	from, err := n.checkpoints.store.Get(ordinal)
	if err != nil {
		return t
	}
	m := from.Manifest()
	return transfer.Target{Ordinal: m.Ordinal, Digest: m.Digest()}
}

// errElsewhere says that the others do not have a checkpoint that is missing here.
var errElsewhere = errors.New("the other replicas do not have the checkpoint either")

// regain gets the checkpoint with which the epoch began from others, because the file is gone or was damaged.
func (n *Node) regain(ordinal uint64) (*snapshot.Checkpoint, error) {
	n.log.Warn("the initial checkpoint of the epoch is missing or corrupt; fetching it from other replicas",
		"ordinal", ordinal)
	ctx, cancel := context.WithCancel(n.checkpoints.ctx)
	defer cancel()
	again := time.NewTicker(seekAgain)
	defer again.Stop()
	for asked := (transfer.Target{}); ; {
		if from, err := n.checkpoints.store.Get(ordinal); err == nil {
			return from, nil
		}
		if first, ok := n.newest(ctx); ok && first.Ordinal != ordinal {
			return nil, errElsewhere
		} else if ok && first != asked {
			asked = first
			n.checkpoints.agent.Fetch(first)
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
