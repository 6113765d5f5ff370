// Package unixsock puts a Unix socket into a replica's folder, in such a way that only the folder's owner can use it.
//
// A socket's path may only be about a hundred bytes long (108 on Linux, 104 on Darwin). When the folder's path is longer, the
// socket itself is made in a directory of the owner's alone below the system's directory of temporary files, and the place
// in the folder is a symbolic link to it. Whoever dials names the folder in either case.
//
// Permissions are 0600, and both sides also ask the kernel who is at the other end: a connection from anybody but the owner
// or root is closed, and a client does not speak to a socket that somebody else serves. Both sides refuse a
// directory whose path another user could redirect.
package unixsock

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// MaxPath is the longest path, in bytes, that this system takes for a socket.
const MaxPath = len(syscall.RawSockaddrUnix{}.Path) - 1

// ErrNotRunning means that nobody serves the socket.
var ErrNotRunning = errors.New("no process is listening on the socket")

// place is where a socket is.
type place struct {
	link string // where people look for it: in the folder
	bind string // where it is; the same as link unless that is too long
	uid  uint32 // whom the folder belongs to
}

// indirect reports whether the place in the folder is a link to the socket.
func (p place) indirect() bool { return p.link != p.bind }

// locate finds out where the socket of this name belongs. The answer depends only on the folder, however it was spelled.
func locate(folder, name string) (place, error) {
	abs, err := filepath.Abs(folder)
	if err != nil {
		return place{}, err
	}
	abs, err = vfs.EvalSymlinks(abs)
	if err != nil {
		return place{}, err
	}
	info, err := vfs.Stat(abs)
	if err != nil {
		return place{}, err
	}
	if !info.IsDir() {
		return place{}, fmt.Errorf("%s is not a directory", abs)
	}
	p := place{link: filepath.Join(abs, name), uid: owner(info)}
	p.bind = p.link
	if len(p.link) > MaxPath {
		sum := sha256.Sum256([]byte(p.link))
		p.bind = filepath.Join(shortDir(p.uid), hex.EncodeToString(sum[:12])+".sock")
	}
	return p, nil
}

// shortDir is the directory that holds the sockets whose own folders have too long a path.
func shortDir(uid uint32) string {
	name := "prime-" + strconv.FormatUint(uint64(uid), 10)
	dir := filepath.Join(os.TempDir(), name)
	if len(dir)+len("/000000000000000000000000.sock") > MaxPath {
		dir = filepath.Join("/tmp", name)
	}
	return dir
}

// checkDir makes sure that dir is a directory which only uid (or root) can enter. Others can create names below the directory of
// temporary files, so what is found there is not believed.
func checkDir(dir string, uid uint32) error {
	info, err := vfs.Lstat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() || info.Mode().Perm() != 0o700 || !trusted(owner(info), uid) {
		return fmt.Errorf("%s must be a directory with mode 0700 that belongs to user %d: remove it, or use a data "+
			"directory with a shorter path", dir, uid)
	}
	return CheckAncestors(dir)
}

// makeDir creates a directory that passes checkDir, unless it exists. If root creates it, it belongs to uid.
func makeDir(dir string, uid uint32) error {
	err := vfs.Mkdir(dir, 0o700)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err == nil && uid != uint32(os.Geteuid()) {
		if d, err := vfs.OpenWith(dir, syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0); err == nil {
			_, _ = d.Chown(int(uid), -1), d.Close() // checkDir reports a wrong owner
		}
	}
	return checkDir(dir, uid)
}

// CheckDirectory refuses a directory in which another user could bind a socket's path while its server is down. The
// sticky bit does not prevent that. Root, this process's user and the owner of dataDir, which may be "", are trusted.
// So is the group, which Kubernetes' fsGroup makes a writer. dataDir itself passes: its writers control the replica.
// Every directory must also pass CheckAncestors.
func CheckDirectory(dir, dataDir string) error {
	if dataDir != "" && filepath.Clean(dir) == filepath.Clean(dataDir) {
		return CheckAncestors(dir)
	}
	info, err := vfs.Stat(dir)
	if err != nil {
		return err
	}
	uid := uint32(os.Geteuid())
	if data, err := vfs.Stat(dataDir); dataDir != "" && err == nil && owner(data) == owner(info) {
		uid = owner(data)
	}
	switch {
	case info.Mode()&0o002 != 0:
		return fmt.Errorf(refusal, dir, "all users can write to it", "run chmod o-w on it unless it is shared")
	case !trusted(owner(info), uid):
		return fmt.Errorf(refusal, dir, fmt.Sprint("it belongs to user ", owner(info)), "run as that user")
	}
	return CheckAncestors(dir)
}

// follow is where to dial: the socket in the folder, or what the link there points to, if that is in a directory that only
// the owner can enter.
func (p place) follow() (string, error) {
	info, err := vfs.Lstat(p.link)
	if errors.Is(err, fs.ErrNotExist) {
		return "", ErrNotRunning
	}
	if err != nil {
		return "", err
	}
	if info.Mode().Type() != fs.ModeSymlink {
		if p.indirect() {
			return "", fmt.Errorf("the path %s is too long for a socket", p.link)
		}
		return p.link, nil
	}
	target, err := vfs.Readlink(p.link)
	if err != nil {
		return "", err
	}
	err = checkDir(filepath.Dir(target), p.uid)
	if errors.Is(err, fs.ErrNotExist) {
		return "", ErrNotRunning
	}
	return target, err
}

// owner is the user that a file belongs to.
func owner(info fs.FileInfo) uint32 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Uid
	}
	return uint32(os.Getuid())
}

// trusted reports whether user may act for uid: it is that user, or root, who could anyway.
func trusted(user, uid uint32) bool { return user == uid || user == 0 }
