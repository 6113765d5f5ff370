package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Root may work in a directory of another user, such as a service's. That user becomes the owner of what root creates
// there, and can replace any name meanwhile. So a path is resolved once, by descriptors, and a link of that user leads
// only to files that the user could reach without root.

// Permission bits of one class of users.
const mayRead, mayWrite, mayEnter = 4, 2, 1

var errLink = fmt.Errorf("%w: root does not follow another user's link to a file that this user cannot access; "+
	"pass the real path, or remove the link", unix.EACCES)

// entry is a name in an open directory.
type entry struct {
	dir     int
	name    string
	info    unix.Stat_t   // of dir
	links   []unix.Stat_t // of other users, on the way
	linked  bool          // the last name that was opened is a symbolic link
	foreign bool          // another user controls a part of the path
	err     error         // of resolving the directory
}

// locate resolves the directory of a path. It returns nil unless this process is root and another user controls a part
// of the path. The caller must close the entry.
func locate(path string) *entry {
	if os.Geteuid() != 0 || strings.Trim(path, "/") == "" {
		return nil
	}
	names := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	e, start := &entry{dir: unix.AT_FDCWD, name: names[len(names)-1]}, "."
	if path[0] == '/' {
		start = "/"
	}
	for _, name := range slices.Concat([]string{start}, names[:len(names)-1]) {
		next, err := e.follow(name, unix.O_PATH|unix.O_DIRECTORY, &e.info)
		if e.close(); err != nil {
			e.dir, e.err = -1, err
			break
		}
		e.dir, e.foreign = next, e.foreign || e.info.Uid != 0 || e.info.Mode&0o022 != 0 && !e.shared()
	}
	var last unix.Stat_t
	if !e.foreign && (unix.Fstatat(e.dir, e.name, &last, unix.AT_SYMLINK_NOFOLLOW) != nil || last.Uid == 0) {
		e.close()
		return nil
	}
	return e
}

func (e *entry) close() {
	if e.dir >= 0 {
		unix.Close(e.dir)
	}
}

// shared reports whether the directory is like /tmp.
func (e *entry) shared() bool { return e.info.Mode&unix.S_ISVTX != 0 }

func openAt(dir int, name string, flag int, perm fs.FileMode) (fd int, err error) {
	for err = unix.EINTR; err == unix.EINTR; {
		fd, err = unix.Openat(dir, name, flag|unix.O_CLOEXEC|unix.O_LARGEFILE, uint32(perm.Perm()))
	}
	return fd, err
}

// follow opens an existing name in the directory, and notes it if it is another user's symbolic link.
func (e *entry) follow(name string, flag int, info *unix.Stat_t) (int, error) {
	fd, err := openAt(e.dir, name, flag|unix.O_NOFOLLOW, 0)
	var link, after unix.Stat_t
	e.linked = err != nil && flag&unix.O_NOFOLLOW == 0 &&
		unix.Fstatat(e.dir, name, &link, unix.AT_SYMLINK_NOFOLLOW) == nil && link.Mode&unix.S_IFMT == unix.S_IFLNK
	if e.linked {
		fd, err = openAt(e.dir, name, flag, 0)
		if link.Uid != 0 {
			e.links, e.foreign = append(e.links, link), true
		}
		if unix.Fstatat(e.dir, name, &after, unix.AT_SYMLINK_NOFOLLOW) != nil || after.Ino != link.Ino ||
			after.Ctim != link.Ctim { // it was replaced meanwhile
			unix.Close(fd)
			return -1, errLink
		}
	}
	if err == nil {
		if err = unix.Fstat(fd, info); err != nil {
			unix.Close(fd)
		}
	}
	return fd, err
}

func permits(user, file *unix.Stat_t, permission uint32) bool {
	return file.Uid == user.Uid || file.Mode&permission != 0 || file.Gid == user.Gid && file.Mode>>3&permission != 0
}

// check refuses an open file unless the owner of each link on the way owns it, or has a permission for it and can enter
// the directories above it.
func (e *entry) check(fd int, file *unix.Stat_t, permission uint32) error {
	for _, link := range e.links {
		if file.Uid == link.Uid {
			continue
		}
		if !permits(&link, file, permission) {
			return errLink
		}
		path, _ := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd)) // empty if /proc is not mounted
		for dir := new(unix.Stat_t); path != filepath.Dir(path); {
			path = filepath.Dir(path)
			if unix.Stat(path, dir) == nil && !permits(&link, dir, mayEnter) {
				return errLink
			}
		}
	}
	return nil
}

// writable reports why names in the directory must not be changed.
func (e *entry) writable() error {
	if e.err != nil {
		return e.err
	}
	return e.check(e.dir, &e.info, mayWrite)
}

// user returns the owner for new files, which is that of the directory. If root owns a directory that others can write,
// as with Kubernetes' fsGroup, it is the owner of the service's lock or key.
func (e *entry) user() unix.Stat_t {
	if e.shared() {
		return unix.Stat_t{}
	}
	user := e.info
	for _, name := range []string{"lock", "replica.key"} {
		if user.Uid == 0 && e.info.Mode&0o022 != 0 {
			_ = unix.Fstatat(e.dir, name, &user, unix.AT_SYMLINK_NOFOLLOW)
		}
	}
	return user
}

// usesAnyFile reports whether root can open and chmod another user's file. A container may have dropped those rights.
func usesAnyFile() bool {
	const needed = 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER
	var sets [2]unix.CapUserData
	return unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]) == nil &&
		sets[0].Effective&needed == needed
}

// give changes the owner of a new file. That fails where files have no owners, or root has no privileges.
func (e *entry) give(fd int) {
	if user := e.user(); user.Uid != 0 && usesAnyFile() {
		_ = unix.Fchownat(fd, "", int(user.Uid), int(user.Gid), unix.AT_EMPTY_PATH)
	}
}

// open opens or creates the file. It truncates a file only after the checks.
func (e *entry) open(flag int, perm fs.FileMode) (int, error) {
	if e.err != nil {
		return -1, e.err
	}
	if flag&unix.O_CREAT != 0 {
		if err := e.writable(); err != nil {
			return -1, err
		}
		fd, err := openAt(e.dir, e.name, flag|unix.O_EXCL, perm)
		if err == nil && perm&KeepOwner == 0 {
			e.give(fd)
		}
		if err != unix.EEXIST || flag&unix.O_EXCL != 0 {
			return fd, err
		}
	}
	var info unix.Stat_t
	fd, err := e.follow(e.name, flag&^(unix.O_CREAT|unix.O_TRUNC), &info)
	if err != nil {
		return -1, err
	}
	regular, permission := info.Mode&unix.S_IFMT == unix.S_IFREG, uint32(mayRead)
	if flag&(unix.O_ACCMODE|unix.O_TRUNC) != unix.O_RDONLY {
		permission = mayWrite
		// The user can give any name to a hard link, and also to a symbolic link of root.
		if user := e.user(); regular && (info.Nlink > 1 || e.linked) && user.Uid != 0 {
			e.links = append(e.links, user)
		}
	}
	if err = e.check(fd, &info, permission); err == nil && regular && flag&unix.O_TRUNC != 0 {
		err = unix.Ftruncate(fd, 0)
	}
	if err != nil {
		unix.Close(fd)
	}
	return fd, err
}

func openFile(path string, flag int, perm fs.FileMode) (*os.File, error) {
	e := locate(path)
	if e == nil {
		return os.OpenFile(path, flag, perm)
	}
	defer e.close()
	fd, err := e.open(flag, perm)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// through calls a function with a path that leads through a descriptor, and restores the path in its error.
func through(fd int, name, path string, call func(string) error) error {
	open := "/proc/self/fd/" + strconv.Itoa(fd)
	if _, err := os.Lstat(open); err != nil { // /proc is not mounted
		return call(path)
	}
	err := call(open + name)
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		p.Path = strings.Replace(p.Path, open+name, path, 1)
	} else if l, ok := errors.AsType[*os.LinkError](err); ok && l.Old == open+name {
		l.Old = path
	} else if ok && l.New == open+name {
		l.New = path
	}
	return err
}

// change calls a function that creates, removes or renames a name, with a path that another user cannot redirect.
func change(path string, call func(string) error) error {
	e := locate(path)
	if e == nil {
		return call(path)
	}
	defer e.close()
	if err := e.writable(); err != nil {
		return &fs.PathError{Op: "modify", Path: path, Err: err}
	}
	return through(e.dir, "/"+e.name, path, call)
}

func chmod(path string, mode fs.FileMode) error {
	e := locate(path)
	if e == nil {
		return os.Chmod(path, mode)
	}
	defer e.close()
	fd, err := e.open(unix.O_PATH|unix.O_NOFOLLOW|unix.O_WRONLY, 0) // O_WRONLY only selects the checks
	if err != nil {
		return &fs.PathError{Op: "chmod", Path: path, Err: err}
	}
	defer unix.Close(fd)
	return through(fd, "", path, func(path string) error { return os.Chmod(path, mode) })
}

// Give passes a socket, an empty directory, or a link to a file of that user, which root has just created, to the user
// of the directory around it. It ignores any other file, which that user may have put in its place.
func Give(path string) {
	e := locate(path)
	if e == nil {
		return
	}
	defer e.close()
	var info, target unix.Stat_t
	fd, err := e.follow(e.name, unix.O_PATH|unix.O_NOFOLLOW, &info)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	socket := info.Mode&unix.S_IFMT == unix.S_IFSOCK
	link := info.Mode&unix.S_IFMT == unix.S_IFLNK && unix.Fstatat(e.dir, e.name, &target, 0) == nil &&
		target.Uid == e.user().Uid
	if e.writable() == nil && info.Uid == 0 && ((socket || link) && info.Nlink == 1 || emptyDirectory(fd)) {
		e.give(fd)
	}
}

func emptyDirectory(fd int) bool {
	fd, err := openAt(fd, ".", unix.O_DIRECTORY, 0)
	if err != nil {
		return false
	}
	dir := os.NewFile(uintptr(fd), ".")
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return err == io.EOF
}
