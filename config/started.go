package config

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
)

// StartedFile is a copy of cluster.toml in the folder of a durable replica, from its first start: what the replica has
// signed and remembers belongs to that configuration.
const StartedFile = "cluster.started.toml"

// CheckStarted finds a setting that has changed since the replica's first start, and may not. Without the copy it finds
// nothing.
func (c Config) CheckStarted() error {
	was := filepath.Join(c.Dir, StartedFile)
	text, err := fsutil.Read(was)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return unreadable(was, err, "")
	}
	before, err := ParseCluster(was, text)
	if err != nil || before.Digest() == c.Cluster.Digest() {
		return nil // the log also checks the digest; the copy only explains a difference
	}
	now := filepath.Join(c.Dir, ClusterFile)
	p := &Problem{File: now, Field: before.difference(c.Cluster),
		What: fmt.Sprintf("it has changed since this replica first started, but the WAL requires the original (%s)",
			StartedFile),
		Remedy: "restore the original: " + shell.Command("cp", shell.Name(was), shell.Name(now)) +
			"; use prime change to reconfigure a running cluster. If " + ClusterFile + " equals that of the other " +
			"replicas and was not edited, " + StartedFile + " is damaged: remove it"}
	p.Line = lineOf(p)
	return p
}
