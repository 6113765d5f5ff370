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

// MarkNew states that the replica in dir has never run with its key, and creates dir if it is missing. [Create] and
// [Keygen] call it. A program that keeps its configuration elsewhere calls it once, when it sets up the replica.
//
// Never call it at every start, or because the directory is empty: after the loss of a disk, the replica could
// contradict its votes, and a cluster could restart with an empty state.
func MarkNew(dir string) error {
	if err := vfs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	err := fsutil.WriteNew(filepath.Join(dir, NewFile), []byte(newText), 0o644)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// New reports whether the replica's directory is marked as new: see [MarkNew].
func (c Config) New() bool {
	_, err := vfs.Lstat(filepath.Join(c.Dir, NewFile))
	return err == nil
}

// Begun takes that word back: the replica signs from now on.
func (c Config) Begun() error {
	err := vfs.Remove(filepath.Join(c.Dir, NewFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, fsutil.SyncFolder(c.Dir))
}
