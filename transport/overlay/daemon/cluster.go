package daemon

import (
	"context"
	"crypto/ed25519"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// When a node asks the replicas whether their cluster has changed: a replica gets a new key whenever it is renewed.
const (
	askEvery = 30 * time.Second // and when somebody knocks whom it does not know,
	askLeast = time.Second      // but not sooner than this after the last time, and twice that if knocks are in vain
)

// cluster is the one whose replicas a node serves, as its folder has it.
type cluster struct {
	config.Cluster
	file    string
	site    []int            // those that may attach here
	folder  *topology.Folder // has the node's key, and the operators that it trusts
	log     *slog.Logger
	knocked chan struct{}
	stuck   succession.Stuck
}

// openCluster reads the cluster.toml in the folder of a node.
func openCluster(f *topology.Folder, site []int, log *slog.Logger) (*cluster, error) {
	c := &cluster{file: filepath.Join(f.Dir, config.ClusterFile), site: site, folder: f, log: log,
		knocked: make(chan struct{}, 1)}
	if _, err := vfs.Stat(c.file); errors.Is(err, fs.ErrNotExist) {
		return nil, missingCluster(c.file)
	}
	var err error
	c.Cluster, err = reconfig.LoadTolerant(c.file)
	return c, err
}

// replicas are the keys of those that may attach.
func (c *cluster) replicas() map[int]ed25519.PublicKey {
	keys := map[int]ed25519.PublicKey{}
	for _, r := range c.Replicas {
		if slices.Contains(c.site, r.ID) {
			keys[r.ID] = r.PublicKey
		}
	}
	return keys
}

// knock says that the cluster may have changed.
func (c *cluster) knock() {
	chans.Wake(c.knocked)
}

// follow keeps the folder up to date until ctx ends, and passes on who may attach.
func (c *cluster) follow(ctx context.Context, admit func(map[int]ed25519.PublicKey)) {
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	for rest := askLeast; ; {
		select {
		case <-tick.C:
			rest = askLeast
		case <-c.knocked:
			rest = min(2*rest, askEvery)
		case <-ctx.Done():
			return
		}
		for c.advance(ctx) {
			admit(c.replicas())
			rest = askLeast
		}
		if chans.Sleep(ctx, rest) != nil {
			return
		}
	}
}

// advance reports whether it has found and entered a later epoch.
func (c *cluster) advance(ctx context.Context) bool {
	search := succession.Search{Dialer: operator.Dialer{Key: c.folder.Key}, Anchor: c.Cluster,
		Operators: &c.folder.Operators}
	found, err := search.Next(ctx)
	if err == nil {
		err = search.Complete(ctx, found)
	}
	if ctx.Err() == nil {
		c.stuck.Note(c.log, err)
	}
	if err == nil {
		c.enter(found)
	}
	return err == nil
}

// enter continues in a later epoch, and stores its configuration.
func (c *cluster) enter(next *succession.Found) {
	c.Cluster = next.Cluster
	c.log.Info("the cluster has changed", slog.Uint64("epoch", uint64(c.Epoch)))
	if err := fsutil.Replace(c.file, next.Encode()); err != nil {
		c.log.Error("cannot save the new cluster configuration: copy cluster.toml into the node's directory before its "+
			"next start", slog.String("cause", err.Error()))
	}
}
