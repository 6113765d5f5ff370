package config

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// StartedFile is a copy of cluster.toml in the folder of a durable replica, from its first start: what the replica has
// signed and remembers belongs to that configuration.
const StartedFile = "cluster.started.toml"

// KeepStarted makes the copy, unless there is one.
func (c Config) KeepStarted() error {
	path := filepath.Join(c.Dir, StartedFile)
	if _, err := vfs.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(fsutil.WriteNew(path, c.Cluster.Encode(), 0o644), fsutil.SyncFolder(c.Dir))
}

// CheckStarted finds a setting that has changed since the replica's first start, and may not. Without the copy it finds
// nothing.
func (c Config) CheckStarted() error {
	was := filepath.Join(c.Dir, StartedFile)
	before, err := LoadCluster(was)
	if err != nil || before.Digest() == c.Cluster.Digest() {
		return nil // what cannot be read, nobody can compare with
	}
	now := filepath.Join(c.Dir, ClusterFile)
	p := &Problem{File: now, Field: before.difference(c.Cluster),
		What: fmt.Sprintf("it has changed since this replica first started, but the WAL requires the original (%s)",
			StartedFile),
		Remedy: "restore the original: " + shell.Command("cp", shell.Name(was), shell.Name(now)) +
			"; use prime change to reconfigure a running cluster"}
	p.Line = lineOf(p)
	return p
}
