package memfs

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	pageBytes   = 4096
	sectorBytes = 512 // a power loss tears a write only between sectors
)

// page is never modified once a content holds it, so contents can share it.
type page [pageBytes]byte

var zeros page

// content is a sparse sequence of bytes. Missing pages, and the bytes beyond size, are zero.
type content struct {
	size  int64
	pages map[int64]*page
}

func (c *content) clone() content { return content{c.size, maps.Clone(c.pages)} }

func (c *content) page(i int64) *page {
	if p := c.pages[i]; p != nil {
		return p
	}
	return &zeros
}

func (c *content) setPage(i int64, p *page) {
	if p == &zeros {
		delete(c.pages, i)
		return
	}
	if c.pages == nil {
		c.pages = map[int64]*page{}
	}
	c.pages[i] = p
}

func (c *content) read(b []byte, offset int64) (n int) {
	for b = b[:max(0, min(int64(len(b)), c.size-offset))]; n < len(b); {
		at := offset + int64(n)
		n += copy(b[n:], c.page(at / pageBytes)[at%pageBytes:])
	}
	return n
}

func (c *content) write(b []byte, offset int64) {
	for len(b) > 0 {
		i, from := offset/pageBytes, int(offset%pageBytes)
		n := min(len(b), pageBytes-from)
		if old := c.page(i); string(old[from:from+n]) != string(b[:n]) {
			p := *old
			copy(p[from:], b)
			c.setPage(i, &p)
		}
		b, offset = b[n:], offset+int64(n)
		c.size = max(c.size, offset)
	}
}

func (c *content) truncate(size int64) {
	if size < c.size {
		c.write(zeros[size%pageBytes:], size)
		maps.DeleteFunc(c.pages, func(i int64, _ *page) bool { return i*pageBytes >= size })
	}
	c.size = size
}

// serial numbers the inodes and devices of all file systems, so that no copy has the identity of its original.
var serial atomic.Int64

// inode is a file, directory, symbolic link or socket.
type inode struct {
	number, device int64 // number is also the birth time
	mode           fs.FileMode
	modified       time.Time
	locker         *file

	data, synced       content        // in the cache, and on the disk
	dirty              map[int64]bool // pages that the next sync writes
	lost               []int64        // pages that no sync writes any more; only on a Disk
	stale              bool           // a directory that no sync writes until it changes; only on a Disk
	names, syncedNames map[string]*inode
	target             string // of a symbolic link
}

func newInode(mode fs.FileMode, device int64) *inode {
	n := &inode{number: serial.Add(1), device: device, mode: mode, modified: time.Now(), dirty: map[int64]bool{}}
	if mode.IsDir() {
		n.names, n.syncedNames = map[string]*inode{}, map[string]*inode{}
	}
	return n
}

func (n *inode) write(b []byte, offset int64) {
	n.data.write(b, offset)
	n.touch(offset, offset+int64(len(b)))
}

func (n *inode) truncate(size int64) {
	before := n.data.size
	n.data.truncate(size)
	n.lost = slices.DeleteFunc(n.lost, func(i int64) bool { return i*pageBytes >= size })
	n.touch(size, before)
}

// touch records that a range of bytes was modified.
func (n *inode) touch(from, to int64) {
	n.modified = time.Now()
	for i := from / pageBytes; from < to && i*pageBytes < to; i++ {
		if n.data.pages[i] != n.synced.pages[i] && !slices.Contains(n.lost, i) {
			n.dirty[i] = true
		}
	}
}

func (n *inode) sync() {
	n.synced.truncate(n.data.size)
	for i := range n.dirty {
		n.synced.setPage(i, n.data.page(i))
	}
	clear(n.dirty)
}

// walk visits n and then everything below it, in the order of the names.
func (n *inode) walk(path string, visit func(path string, n *inode)) {
	visit(path, n)
	for _, name := range slices.Sorted(maps.Keys(n.names)) {
		n.names[name].walk(filepath.Join(path, name), visit)
	}
}

// info implements fs.FileInfo.
type info struct {
	name                 string
	number, device, size int64
	mode                 fs.FileMode
	modified             time.Time
}

func (n *inode) info(path string) fs.FileInfo {
	return &info{filepath.Base(path), n.number, n.device, n.data.size, n.mode, n.modified}
}

func (i *info) Name() string       { return i.name }
func (i *info) Size() int64        { return i.size }
func (i *info) Mode() fs.FileMode  { return i.mode }
func (i *info) ModTime() time.Time { return i.modified }
func (i *info) IsDir() bool        { return i.mode.IsDir() }

var user, group = uint32(os.Geteuid()), uint32(os.Getegid())

func (i *info) Sys() any {
	s := &syscall.Stat_t{Ino: uint64(i.number), Uid: user, Gid: group, Nlink: 1, Size: i.size}
	assign(&s.Dev, i.device)
	return s
}

// assign sets a field whose type depends on the platform.
func assign[T int32 | uint32 | uint64](field *T, value int64) { *field = T(value) }
