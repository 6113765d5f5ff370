package memfs

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// edit sets a directory entry, or removes it if node is nil.
type edit struct {
	dir  *inode
	name string
	node *inode
}

// change is a group of edits that reach the disk together.
type change []edit

func (e edit) apply(names map[string]*inode) {
	if e.node == nil {
		delete(names, e.name)
	} else {
		names[e.name] = e.node
	}
}

func (m *FS) change(edits ...edit) {
	for _, e := range edits {
		e.apply(e.dir.names)
		e.dir.modified, e.dir.stale = time.Now(), false
	}
	m.pending = append(m.pending, edits)
}

// commit makes the changes durable that have a chosen edit, and with each all earlier changes of its directories.
func (m *FS) commit(chosen func(edit) bool) {
	needed, due := map[*inode]bool{}, []change(nil)
	for i, c := range slices.Backward(m.pending) {
		if slices.ContainsFunc(c, func(e edit) bool { return needed[e.dir] || chosen(e) }) {
			for _, e := range c {
				needed[e.dir] = true
			}
			due, m.pending[i] = append(due, c), nil
		}
	}
	for _, c := range slices.Backward(due) {
		for _, e := range c {
			e.apply(e.dir.syncedNames)
		}
	}
	m.pending = slices.DeleteFunc(m.pending, func(c change) bool { return c == nil })
}

// SyncNames makes all directories durable, but no file's data, as the commit of a metadata journal does.
func (m *FS) SyncNames() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.commit(func(edit) bool { return true })
}

// SyncAll syncs every file and directory.
func (m *FS) SyncAll() {
	m.SyncNames()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.walk("/", func(_ string, n *inode) { n.sync() })
}

// Kill ends the machine's processes: it releases their locks and invalidates their open files for good, and every
// operation fails until Restart. Unsynced changes stay in the cache, where a later power loss can still undo them.
func (m *FS) Kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kill()
}

func (m *FS) kill() {
	m.down = true
	m.kills++
	for f := range m.open {
		f.release(ErrDown)
	}
}

// PowerLoss is Kill, and also loses unsynced changes: all of them if random is nil. Otherwise random sectors of each
// file survive, and a random prefix of each directory's changes.
func (m *FS) PowerLoss(random *rand.Rand) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kill()
	if m.weak {
		m.pending = slices.DeleteFunc(m.pending, func(change) bool { return random.IntN(2) == 0 })
		m.commit(func(edit) bool { return true })
	} else if random != nil {
		odds := 1 + random.IntN(2*len(m.pending)+2)
		m.commit(func(edit) bool { return random.IntN(odds) == 0 })
	}
	m.pending = nil
	m.root.walk("/", func(_ string, n *inode) {
		if random != nil {
			n.tear(random)
		}
		n.names, n.data = maps.Clone(n.syncedNames), n.synced.clone()
		clear(n.dirty)
		n.lost, n.stale = nil, false
	})
}

// tear writes a random part of the dirty data to the disk.
func (n *inode) tear(random *rand.Rand) {
	size := n.synced.size
	switch random.IntN(3) {
	case 0:
		size = n.data.size
	case 1:
		if n.data.size > size {
			size = max(size, (size+random.Int64N(n.data.size-size))/sectorBytes*sectorBytes)
		}
	}
	for _, i := range slices.Sorted(maps.Keys(n.dirty)) {
		for at := int64(0); at < pageBytes && i*pageBytes+at < n.data.size; at += sectorBytes {
			if random.IntN(2) == 0 {
				n.synced.write(n.data.page(i)[at:at+sectorBytes], i*pageBytes+at)
			}
		}
	}
	n.synced.truncate(size)
}

// Restart lets operations succeed again. The goroutines of the killed process must have ended, because the FS cannot
// tell their calls by path from those of the new process.
func (m *FS) Restart() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.down = false
}
