package daemon

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	// lookEvery is how often a node looks whether somebody has put another topology into its folder.
	lookEvery = 2 * time.Second
	// renewTurn is how long after the one before it a node takes a new topology, so that few are away at a time.
	renewTurn = time.Second
)

// successor waits for a topology that is newer than that of a running node, in its folder or from its neighbours. When
// it returns one, the folder has it, and it is the node's turn to start anew with it. It returns nil when ctx ends.
func successor(ctx context.Context, log *slog.Logger, f *topology.Folder,
	neighbours <-chan *topology.Topology) *topology.Topology {
	path := filepath.Join(f.Dir, topology.FileName)
	var seen []byte
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		var next *topology.Topology
		select {
		case <-ctx.Done():
			return nil
		case next = <-neighbours:
			if err := f.Keep(next); err != nil {
				log.Error("cannot save a newer topology", slog.String("cause", err.Error()))
				continue
			}
		case <-look.C:
			text, err := vfs.ReadFile(path)
			if err != nil || bytes.Equal(text, seen) {
				continue
			}
			seen = text
			if next, err = inFolder(f); err != nil {
				log.Error("rejected the topology in the node's directory", slog.String("cause", err.Error()))
			}
		}
		if next == nil {
			continue
		}
		log.Info("switched to a newer topology", slog.Uint64("serial", uint64(next.Serial)))
		turn := slices.IndexFunc(next.Nodes, func(n topology.Node) bool { return n.ID == f.Self })
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Duration(turn) * renewTurn):
			return next
		}
	}
}

// inFolder is the topology that somebody has put into a folder, nil if it is the one that was there.
func inFolder(f *topology.Folder) (*topology.Topology, error) {
	now, err := topology.Open(f.Dir)
	if err != nil {
		return nil, err
	}
	if err := now.Topology.Follows(f.Topology); err != nil || now.Topology.Serial == f.Topology.Serial {
		return nil, err
	}
	if now.Self != f.Self {
		return nil, errors.New("it gives this node another id: restart the node")
	}
	return now.Topology, nil
}
