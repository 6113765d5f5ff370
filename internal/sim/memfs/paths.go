package memfs

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Limits of Linux, and the usual umask.
const (
	maxLinks = 40
	maxName  = 255
	umask    = 0o022
)

// place is a directory entry. node is nil if the name is unused.
type place struct {
	dir, node  *inode
	name, path string // path has no symbolic links
}

func split(path string) []string {
	if path == "/" {
		return nil
	}
	return strings.Split(path[1:], "/")
}

// resolve finds the place of a path. follow says whether a symbolic link in the last element is followed.
func (m *FS) resolve(path string, follow bool) (place, error) {
	p := place{dir: m.root, node: m.root, path: absolute(path)}
	names := split(p.path)
	for i, links := 0, 0; i < len(names); i++ {
		switch {
		case p.node == nil:
			return place{}, syscall.ENOENT
		case !p.node.mode.IsDir():
			return place{}, syscall.ENOTDIR
		case len(names[i]) > maxName:
			return place{}, syscall.ENAMETOOLONG
		}
		p.dir, p.node, p.name = p.node, p.node.names[names[i]], names[i]
		if p.node == nil || p.node.target == "" || !follow && i == len(names)-1 {
			continue
		}
		if links++; links > maxLinks {
			return place{}, syscall.ELOOP
		}
		target := p.node.target
		if !filepath.IsAbs(target) {
			target = filepath.Join("/", filepath.Join(names[:i]...), target)
		}
		p.node, p.path = m.root, filepath.Join(target, filepath.Join(names[i+1:]...))
		names, i = split(p.path), -1
	}
	return p, nil
}

// find is resolve for a path that must exist.
func (m *FS) find(path string, follow bool) (place, error) {
	p, err := m.resolve(path, follow)
	if err == nil && p.node == nil {
		err = syscall.ENOENT
	}
	return p, err
}

// at runs an operation at the place of its path, under the lock.
func (m *FS) at(op Op, follow bool, run func(place) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p, err := m.resolve(op.Path, follow); err == nil {
		exists := p.node != nil
		op.Grows = op.Kind.Allocates() && exists == (op.To != "")
	}
	if err := m.admit(op); err != nil {
		return pathError(op.Kind, op.Path, err)
	}
	p, err := m.resolve(op.Path, follow) // again, because the hook may have blocked
	if err == nil {
		err = run(p)
	}
	return pathError(op.Kind, op.Path, err)
}

// existing is at for a path that must exist.
func (m *FS) existing(op Op, follow bool, run func(place) error) error {
	return m.at(op, follow, func(p place) error {
		if p.node == nil {
			return syscall.ENOENT
		}
		return run(p)
	})
}

// add gives an inode a name that must be unused.
func (m *FS) add(p place, n *inode) error {
	if p.node != nil {
		return syscall.EEXIST
	}
	m.change(edit{p.dir, p.name, n})
	return nil
}

// OpenFile implements vfs.FS. With fs.ModeSocket in perm, it creates the file of a Unix socket.
func (m *FS) OpenFile(path string, flag int, perm fs.FileMode) (opened vfs.File, err error) {
	follow := flag&(os.O_EXCL|syscall.O_NOFOLLOW) == 0
	err = m.at(Op{Kind: vfs.OpenKind(flag), Path: path}, follow, func(p place) error {
		switch {
		case p.node == nil && flag&os.O_CREATE == 0:
			return syscall.ENOENT
		case p.node == nil:
			p.node = newInode(perm&^(umask|vfs.KeepOwner), p.dir.device)
			m.change(edit{p.dir, p.name, p.node})
		case flag&os.O_EXCL != 0:
			return syscall.EEXIST
		case p.node.target != "":
			return syscall.ELOOP
		case p.node.mode&fs.ModeSocket != 0:
			return syscall.ENXIO
		case p.node.mode.IsDir() && flag&(os.O_WRONLY|os.O_RDWR|os.O_CREATE) != 0:
			return syscall.EISDIR
		case flag&os.O_TRUNC != 0:
			p.node.truncate(0)
		}
		f := &file{fs: m, node: p.node, path: path, flag: flag}
		m.open[f], opened = true, f
		return nil
	})
	return opened, err
}

// Stat implements vfs.FS.
func (m *FS) Stat(path string) (fs.FileInfo, error) { return m.stat(path, true) }

// Lstat implements vfs.FS.
func (m *FS) Lstat(path string) (fs.FileInfo, error) { return m.stat(path, false) }

func (m *FS) stat(path string, follow bool) (info fs.FileInfo, err error) {
	err = m.existing(Op{Kind: vfs.KindStat, Path: path}, follow, func(p place) error {
		info = p.node.info(path)
		return nil
	})
	return info, err
}

// ReadDir implements vfs.FS.
func (m *FS) ReadDir(dir string) (entries []fs.DirEntry, err error) {
	err = m.existing(Op{Kind: vfs.KindList, Path: dir}, true, func(p place) error {
		if !p.node.mode.IsDir() {
			return syscall.ENOTDIR
		}
		for _, name := range slices.Sorted(maps.Keys(p.node.names)) {
			entries = append(entries, fs.FileInfoToDirEntry(p.node.names[name].info(name)))
		}
		return nil
	})
	return entries, err
}

// Mkdir implements vfs.FS.
func (m *FS) Mkdir(dir string, perm fs.FileMode) error {
	return m.at(Op{Kind: vfs.KindMkdir, Path: dir}, false, func(p place) error {
		return m.add(p, newInode(fs.ModeDir|perm&^(umask|vfs.KeepOwner), p.dir.device))
	})
}

// Remove implements vfs.FS.
func (m *FS) Remove(path string) error {
	return m.existing(Op{Kind: vfs.KindRemove, Path: path}, false, func(p place) error {
		switch {
		case len(p.node.names) > 0:
			return syscall.ENOTEMPTY
		case p.node.device != p.dir.device:
			return syscall.EBUSY
		case p.node.mode.IsDir(): // the empty edit orders this change after the removal of the entries
			m.change(edit{p.dir, p.name, nil}, edit{dir: p.node})
		default:
			m.change(edit{p.dir, p.name, nil})
		}
		return nil
	})
}

// between runs an operation that gives a file a new name on the same device.
func (m *FS) between(kind vfs.Kind, from, to string, run func(from, to place) error) error {
	return m.existing(Op{Kind: kind, Path: from, To: to}, false, func(source place) error {
		target, err := m.resolve(to, false)
		if err != nil {
			return err
		}
		if source.node.device != target.dir.device {
			return syscall.EXDEV
		}
		return run(source, target)
	})
}

// Rename implements vfs.FS.
func (m *FS) Rename(from, to string) error {
	return m.between(vfs.KindRename, from, to, func(from, to place) error {
		switch {
		case to.node != nil && to.node.mode.IsDir():
			return syscall.EEXIST // as os.Rename has it
		case strings.HasPrefix(to.path, from.path+"/"):
			return syscall.EINVAL
		case to.node != nil && from.node.mode.IsDir():
			return syscall.ENOTDIR
		case to.node != from.node:
			m.change(edit{from.dir, from.name, nil}, edit{to.dir, to.name, from.node})
		}
		return nil
	})
}

// Link implements vfs.FS.
func (m *FS) Link(from, to string) error {
	return m.between(vfs.KindLink, from, to, func(from, to place) error {
		if from.node.mode.IsDir() && to.node == nil {
			return syscall.EPERM
		}
		return m.add(to, from.node)
	})
}

// Symlink implements vfs.FS. The target is resolved within this file system.
func (m *FS) Symlink(target, path string) error {
	return m.at(Op{Kind: vfs.KindLink, Path: path}, false, func(p place) error {
		n := newInode(fs.ModeSymlink|0o777, p.dir.device)
		n.target = target
		return m.add(p, n)
	})
}

// Readlink implements vfs.FS.
func (m *FS) Readlink(path string) (target string, err error) {
	err = m.existing(Op{Kind: vfs.KindStat, Path: path}, false, func(p place) error {
		if target = p.node.target; target == "" {
			return syscall.EINVAL
		}
		return nil
	})
	return target, err
}

// EvalSymlinks implements vfs.FS. The result is absolute.
func (m *FS) EvalSymlinks(path string) (resolved string, err error) {
	err = m.existing(Op{Kind: vfs.KindStat, Path: path}, true, func(p place) error {
		resolved = p.path
		return nil
	})
	return resolved, err
}

// Chmod implements vfs.FS.
func (m *FS) Chmod(path string, mode fs.FileMode) error {
	return m.existing(Op{Kind: vfs.KindChmod, Path: path}, true, func(p place) error {
		p.node.mode = p.node.mode.Type() | mode.Perm()
		return nil
	})
}

// Space implements vfs.FS.
func (m *FS) Space(dir string) (c vfs.Capacity, err error) {
	err = m.existing(Op{Kind: vfs.KindSpace, Path: dir}, true, func(place) error {
		c.Free = 1 << 40
		return nil
	})
	return c, err
}
