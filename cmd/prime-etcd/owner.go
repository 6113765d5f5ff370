package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// keepOwner lets root work in another user's directory. The returned function gives that user the files that root has
// written there in between, which would otherwise keep the user's frontend from starting. If dir does not exist yet,
// the owner of its closest parent counts.
//
// That user may replace any path meanwhile. So the directory is opened once, and no link leads out of it.
func keepOwner(dir string, log *slog.Logger) (restore func()) {
	existing, top := filepath.Clean(dir), "."
	root, err := os.OpenRoot(existing)
	for errors.Is(err, fs.ErrNotExist) && existing != filepath.Dir(existing) {
		existing, top = filepath.Dir(existing), filepath.Base(existing)
		root, err = os.OpenRoot(existing)
	}
	if err != nil { // the caller fails to use the directory, too
		return func() {}
	}
	since := time.Now().Add(-2 * time.Second) // file systems round their timestamps
	return func() {
		defer root.Close()
		info, err := root.Stat(".")
		if err != nil || os.Geteuid() != 0 || stat(info).Uid == 0 {
			return
		}
		err = fs.WalkDir(root.FS(), top, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && (entry.IsDir() || entry.Type().IsRegular()) {
				err = chownIfWritten(root, path, stat(info), since)
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		})
		if err != nil {
			log.Warn("cannot give root's files to the owner of the directory; correct that with chown -R", "dir", dir,
				"error", err)
		}
	}
}

func stat(info fs.FileInfo) *syscall.Stat_t { return info.Sys().(*syscall.Stat_t) }

// chownIfWritten changes the owner of a file that belongs to root, has no other name, and was modified since a time.
func chownIfWritten(root *os.Root, path string, owner *syscall.Stat_t, since time.Time) error {
	file, err := root.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil || stat(info).Uid != 0 || info.ModTime().Before(since) || !info.IsDir() && stat(info).Nlink > 1 {
		return err
	}
	return file.Chown(int(owner.Uid), int(owner.Gid))
}

// foreignFile returns an error with a remedy if err is due to another user's file, as root leaves one when it is
// killed. Otherwise it returns nil.
func foreignFile(err error, dir string) error {
	if cause, is := errors.AsType[*fs.PathError](err); is && errors.Is(err, fs.ErrPermission) &&
		strings.HasPrefix(cause.Path, filepath.Clean(dir)) {
		if info, err := os.Lstat(cause.Path); err == nil && int(stat(info).Uid) != os.Geteuid() {
			return fmt.Errorf("%s belongs to user %d; run as that user, or give %s to this one with chown -R",
				cause.Path, stat(info).Uid, dir)
		}
	}
	return nil
}
