package config

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// NewFile, in a replica's folder, is the word of whoever made the folder that the replica has never run. Its first
// start takes the file away. A folder that is put back from copies of a replica's keys must not have it: replicas with
// this file may begin a cluster, whatever that was before.
const NewFile = "new"

const newText = "This replica has never run. Its first start removes this file.\n" +
	"Do not copy it into a folder that you put back.\n"

// MarkNew says in a replica's folder that the replica has never run with the keys that are there.
func MarkNew(dir string) error {
	err := fsutil.WriteNew(filepath.Join(dir, NewFile), []byte(newText), 0o644)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// New reports whether somebody vouches for it that the replica has never run. Programs that keep the configuration
// elsewhere, and have no files in its folder, do so by opening it.
func (c Config) New() bool {
	_, vouched := vfs.Lstat(filepath.Join(c.Dir, NewFile))
	_, made := vfs.Lstat(filepath.Join(c.Dir, ClusterFile))
	return vouched == nil || errors.Is(made, fs.ErrNotExist)
}

// Begun takes that word back: the replica signs from now on.
func (c Config) Begun() error {
	err := vfs.Remove(filepath.Join(c.Dir, NewFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, fsutil.SyncFolder(c.Dir))
}
