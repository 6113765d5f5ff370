package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// serverDir has the files for one server's machine. It is inside clusterDir, so that it cannot outlive its cluster.
func serverDir(id int) string { return filepath.Join(clusterDir, fmt.Sprint("server", id)) }

// writeServerDir creates or updates a server's working directory, which has no private key of another server or of a
// client. defFile may be empty.
func writeServerDir(notes io.Writer, id int, defFile string) error {
	dir := serverDir(id)
	for _, sub := range []string{keysDir, clusterDir} {
		if err := vfs.MkdirAll(filepath.Join(dir, sub), 0o700|vfs.KeepOwner); err != nil {
			return err
		}
	}
	sources := map[string]string{addressFile: addressFile}
	if defFile != "" {
		sources["def.h"] = defFile
	}
	for _, owner := range ipc.Owners() {
		sources[owner.PublicFile(keysDir)] = owner.PublicFile(keysDir)
	}
	for name, source := range sources {
		if err := copyFile(source, filepath.Join(dir, name), 0o644); err != nil {
			return err
		}
	}
	key := ipc.Server(id).PrivateFile(keysDir)
	if err := copyFile(key, filepath.Join(dir, key), 0o600); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := copyNewReplica(replicaDir(id), filepath.Join(dir, replicaDir(id))); err != nil {
		return err
	}
	for _, name := range []string{key, replicaDir(id)} {
		if isAbsent(filepath.Join(dir, name)) {
			fmt.Fprintf(notes, "note: %s lacks %s, which is in use or elsewhere; keep the server's own\n", dir, name)
		}
	}
	return nil
}

// copyNewReplica copies a data directory once, and only if its replica has never run: a copy would repeat its votes.
func copyNewReplica(from, to string) error {
	if isAbsent(filepath.Join(from, config.NewFile)) || !isAbsent(to) {
		return nil
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	return fsutil.NewFolder(to, 0o700, func(tmp string) error {
		for _, e := range entries {
			info, err := e.Info()
			if err == nil && info.Mode().IsRegular() {
				err = copyFile(filepath.Join(from, e.Name()), filepath.Join(tmp, e.Name()), info.Mode().Perm())
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// copyFile writes nothing if the copy is current.
func copyFile(from, to string, mode fs.FileMode) error {
	text, err := fsutil.Read(from)
	if err != nil {
		return err
	}
	if old, err := fsutil.Read(to); err == nil && bytes.Equal(old, text) {
		return nil
	}
	if err := vfs.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.WriteFile(to, text, mode)
}

func isAbsent(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
