package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// followerDirectory is what package follow keeps in a data directory. It also marks the directory as a frontend's.
const followerDirectory = "follower"

var errKeyInUse = errors.New("in use by another process")

// dataDir returns the directory that the frontend writes to, and whether that is another one than Dir.
func (f frontFlag) dataDir() (dir string, separate bool) {
	if f.DataDir == "" {
		return f.Dir, false
	}
	own, _ := os.Stat(f.Dir)
	data, _ := os.Stat(f.DataDir)
	return f.DataDir, !os.SameFile(own, data)
}

// claimDataDir creates a frontend's data directory. It refuses one with other data, such as etcd's or a replica's.
func (f frontFlag) claimDataDir(dir string) error {
	entries, _ := os.ReadDir(dir) // MkdirAll reports an error
	marked := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == followerDirectory })
	for _, e := range entries {
		if !marked && e.Name() != "lost+found" || e.Name() == keyFile {
			return usage("--data-dir: %s contains %s and is not a frontend's data directory; specify an empty or new "+
				"directory (%s import loads etcd's data)", dir, e.Name(), name)
		}
	}
	var info fs.FileInfo
	err := vfs.MkdirAll(dir, 0o700)
	if err == nil {
		info, err = os.Stat(dir)
	}
	if err == nil {
		if err := f.checkWriters(dir, info); err != nil {
			return err
		}
		err = vfs.MkdirAll(filepath.Join(dir, followerDirectory), 0o700)
	}
	if err != nil {
		return fmt.Errorf("cannot create the data directory: %w; pass --data-dir a writable directory", err)
	}
	return nil
}

// lock takes the data directory and the key for this process. It returns the function that releases them.
func (f frontFlag) lock() (release func(), err error) {
	data, separate := f.dataDir()
	if separate {
		if err := f.claimDataDir(data); err != nil {
			return nil, err
		}
		if err := removeOldCopy(f.Dir); err != nil {
			return nil, err
		}
	}
	locked, err := dirlock.Lock(data)
	if cause, is := errors.AsType[*fs.PathError](err); is && !separate && !errors.Is(err, vfs.ErrOwner) {
		return nil, fmt.Errorf("cannot write to %s: %w; pass --data-dir a writable directory for the frontend's copy, "+
			"the same in all commands", f.Dir, cause.Err)
	} else if err != nil {
		return nil, err
	}
	// Two processes with one key and two data directories would take each other's update numbers. A file can be locked
	// on a read-only file system, too.
	key, err := os.Open(filepath.Join(f.Dir, keyFile))
	if err != nil {
		return nil, errors.Join(err, locked.Release())
	}
	release = func() { _, _ = key.Close(), locked.Release() } // the end of the process would, too
	if errors.Is(syscall.Flock(int(key.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		release()
		return nil, fmt.Errorf("%s is %w; stop it, or give this frontend its own key", key.Name(), errKeyInUse)
	}
	return release, nil
}

// removeOldCopy removes the copy that a frontend has left in its directory before it was given a data directory. It
// fails only if that frontend is still running.
func removeOldCopy(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, dirlock.LockFile)); err != nil {
		return nil
	}
	err := dirlock.Aside(dir, func() error {
		return errors.Join(vfs.RemoveAll(filepath.Join(dir, copyFolder)), vfs.RemoveAll(filepath.Join(dir, followerDirectory)))
	})
	if errors.Is(err, dirlock.ErrInUse) {
		return err
	}
	return nil
}

// checkWriters refuses the data directory, or the configuration saved in it, if another user could have changed it.
// Root and the owner of the frontend's key are trusted. So is the group, which Kubernetes' fsGroup makes a writer.
func (f frontFlag) checkWriters(path string, info fs.FileInfo) error {
	owner := func(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }
	trusted := []int{0, os.Geteuid()}
	if key, err := os.Stat(filepath.Join(f.Dir, keyFile)); err == nil {
		trusted = append(trusted, owner(key))
	}
	const why = "--data-dir: %s decides which replicas the frontend trusts, but %s; check its contents and %s, or " +
		"specify a new directory"
	switch {
	case !slices.Contains(trusted, owner(info)):
		return usage(why, path, "belongs to another user", "correct its owner")
	case info.Mode()&0o002 != 0:
		return usage(why, path, "all users can write to it", "run chmod o-w")
	}
	return nil
}

// maxClusterBytes is more than config.ParseCluster accepts.
const maxClusterBytes = 8 << 20

// newerCluster returns the configuration that was saved in a file if that is a later epoch of the provided one's
// cluster, and otherwise the provided one. A damaged file is an error, because an older epoch may trust retired keys.
func (f frontFlag) newerCluster(provided config.Cluster, file string) (config.Cluster, error) {
	text, err := f.readSaved(file)
	if errors.Is(err, fs.ErrNotExist) {
		return provided, nil
	} else if err != nil {
		return provided, err
	}
	source := file
	if other, ok := fsutil.Instead(file); ok { // the file could not be replaced, as when it is a mount point
		source = other
		if text, err = f.readSaved(source); err != nil {
			return provided, err
		}
	}
	saved, err := config.ParseCluster(source, text)
	if err != nil {
		return provided, unusableSaved(err)
	}
	if saved.ID != provided.ID { // as after a restore; a follower does not overwrite another cluster's file
		return provided, vfs.Rename(file, file+".old")
	}
	if saved.Epoch <= provided.Epoch {
		return provided, nil
	}
	return addressbook.Inherit(saved, provided), store.CheckCluster(saved, source)
}

// readSaved checks and reads a saved configuration through one descriptor, so that it cannot be replaced in between.
func (f frontFlag) readSaved(file string) ([]byte, error) {
	opened, err := vfs.OpenOS(file, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, unusableSaved(err)
	}
	defer opened.Close()
	info, err := opened.Stat()
	if err != nil {
		return nil, unusableSaved(err)
	} else if !info.Mode().IsRegular() {
		return nil, unusableSaved(fmt.Errorf("%s is not a regular file", file))
	}
	if err := f.checkWriters(file, info); err != nil {
		return nil, err
	}
	text, err := vfs.ReadAll(opened, maxClusterBytes)
	if err != nil {
		return nil, unusableSaved(err)
	}
	return text, nil
}

// unusableSaved adds the remedy to an error about the saved configuration.
func unusableSaved(err error) error {
	return fmt.Errorf("%w\nthe frontend saved this file; remove it to start from the %s in --dir", err, config.ClusterFile)
}
