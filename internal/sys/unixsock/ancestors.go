package unixsock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	refusal  = "another user could replace a socket in %q: %s; use a private directory, or %s"
	maxLinks = 40 // in one path, as on Linux
)

// CheckAncestors refuses the path of a socket or its directory if another user could redirect it, by renaming a directory
// or replacing a symbolic link on the way. Root, this process's user, the owner of the path's target and groups are trusted.
func CheckAncestors(dir string) error {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	info, err := vfs.Stat(abs)
	if err != nil {
		return err
	}
	top, err := vfs.Lstat("/")
	if err != nil {
		return err
	}
	// In a user namespace that does not map root, as in many sandboxes, root's directories have the owner of "/".
	users := []uint32{0, owner(top), owner(info), uint32(os.Geteuid())}
	at, names := "/", strings.Split(abs, "/")
	for links := 0; len(names) > 0; {
		path := filepath.Join(at, names[0]) // at has no links, so this is also correct for ".."
		names = names[1:]
		if len(path) <= len(at) {
			at = path
			continue
		}
		entry, err := checkEntry(dir, path, users)
		if err != nil {
			return err
		}
		if entry == nil || entry.Mode().Type() != fs.ModeSymlink {
			at = path
			continue
		}
		if links++; links > maxLinks {
			return &fs.PathError{Op: "resolve", Path: dir, Err: syscall.ELOOP}
		}
		target, err := vfs.Readlink(path)
		if err != nil {
			return err
		}
		if names = append(strings.Split(target, "/"), names...); filepath.IsAbs(target) {
			at = "/"
		}
	}
	return nil
}

// checkEntry refuses a name on the way to dir that a user outside users could replace. It returns nil for a name
// that does not exist, which is possible above a file system that a test has mounted.
func checkEntry(dir, path string, users []uint32) (fs.FileInfo, error) {
	above := filepath.Dir(path)
	parent, err := vfs.Lstat(above)
	var entry fs.FileInfo
	if err == nil {
		entry, err = vfs.Lstat(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	foreign := func(info fs.FileInfo) bool { return !slices.Contains(users, owner(info)) }
	shared, sticky := parent.Mode()&0o002 != 0, parent.Mode()&fs.ModeSticky != 0
	switch {
	case foreign(parent):
		return nil, fmt.Errorf(refusal, dir, fmt.Sprintf("%q belongs to user %d", above, owner(parent)),
			"change that owner to root")
	case shared && sticky && foreign(entry):
		return nil, fmt.Errorf(refusal, dir, fmt.Sprintf("%q belongs to user %d", path, owner(entry)),
			"change that owner to root")
	case shared && !sticky && !isVolume(above, parent):
		return nil, fmt.Errorf(refusal, dir, fmt.Sprintf("all users can rename the entries of %q", above),
			"run chmod o-w or chmod +t on that directory")
	}
	return entry, nil
}

// isVolume reports whether a directory is a mount point of root. Kubernetes gives an emptyDir and many other volumes
// mode 0777, which a pod without root cannot change. Only the containers that mount the volume can write to it.
func isVolume(dir string, info fs.FileInfo) bool {
	return owner(info) == 0 && vfs.DifferentMounts(dir, filepath.Dir(dir))
}
