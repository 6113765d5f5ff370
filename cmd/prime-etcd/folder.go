package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/sys/vfs"
)

// What is in a front's folder, besides cluster.toml and the lock.
const (
	keyFile    = "front.key"
	copyFolder = "copy" // of the store, while the front runs
)

// frontFlag names the folder of a front.
type frontFlag struct {
	Dir     string `required:"" placeholder:"DIR" help:"Frontend directory, for example demo/front1."`
	DataDir string `placeholder:"DIR" help:"Directory for the frontend's copy of the store and its current cluster.toml, so that --dir can be read-only. Default: --dir."`
}

// folder is that of a front, which this process has to itself: two with one key would take each other's numbers.
type folder struct {
	dir   string
	cfg   follow.Config
	keep  uint32 // the epoch of a restore whose revisions are kept, or 0
	close func() // releases the locks
	log   *slog.Logger
}

// open reads and locks the folder.
func (f frontFlag) open(log *slog.Logger) (*folder, error) {
	clusterFile, key := filepath.Join(f.Dir, config.ClusterFile), filepath.Join(f.Dir, keyFile)
	if _, err := os.Stat(key); errors.Is(err, fs.ErrNotExist) {
		return nil, usage("--dir: %s has no %s; specify a frontend directory, such as demo/front1, created by %s init or "+
			"%[3]s keygen", f.Dir, keyFile, name)
	}
	if _, err := os.Stat(clusterFile); errors.Is(err, fs.ErrNotExist) {
		return nil, usage("--dir: %s has no %s; copy it there from the operator's directory", f.Dir, config.ClusterFile)
	}
	cfg, err := follow.Load(clusterFile, key)
	if err == nil {
		err = store.CheckCluster(cfg.Cluster, clusterFile)
	}
	if err != nil {
		return nil, err
	}
	keep, err := etcdconf.KeptRestore(f.Dir, cfg.Cluster.ID)
	if err != nil {
		return nil, err
	}
	data, separate := f.dataDir()
	release, err := f.lock()
	if err != nil {
		return nil, err
	}
	if separate {
		cfg.ClusterFile = filepath.Join(data, config.ClusterFile)
		cfg.Cluster, err = f.newerCluster(cfg.Cluster, cfg.ClusterFile)
		if err != nil {
			release()
			return nil, err
		}
	}
	cfg.Dir, cfg.DataDir, cfg.Log = filepath.Join(data, copyFolder), data, log
	return &folder{dir: f.Dir, cfg: cfg, keep: keep, close: release, log: log}, nil
}

// follow runs use with a copy of the store, which resumes from the data directory.
func (f *folder) follow(use func(*verified.Store) error) error {
	// A process that was killed has left its temporary files.
	if err := errors.Join(vfs.RemoveAll(f.cfg.Dir), vfs.Mkdir(f.cfg.Dir, 0o700)); err != nil {
		return f.explain(err)
	}
	s, err := verified.Start(f.cfg)
	if err != nil {
		return f.explain(err)
	}
	s.KeepRevisions(f.keep)
	err = use(s)
	f.cfg.Cluster = s.Status().Cluster
	if closing := errors.Join(s.Close(), vfs.RemoveAll(f.cfg.Dir)); err == nil {
		return closing
	}
	return f.explain(err)
}

// explain adds the remedy to the error of a frontend that the cluster does not know.
func (f *folder) explain(err error) error {
	if !errors.Is(err, follow.ErrNotReader) {
		return err
	}
	return fmt.Errorf("the cluster does not allow the key in %s; unless it was revoked, an operator can add it with %s",
		f.dir, admitCommand(publicText(f.cfg.Key)))
}

// catchUp waits until the copy has everything that any client was told before, and says meanwhile how far it is.
func (f *folder) catchUp(ctx context.Context, s *verified.Store) error {
	return commandline.CatchUp(ctx, s, f.log, "frontend is catching up")
}
