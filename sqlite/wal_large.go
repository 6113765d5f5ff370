package sqlite

import (
	"cmp"
	"path/filepath"
	"time"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/internal/sys/vfs"
)

// A long reader, such as the snapshot after a bulk load, lets the WAL grow to gigabytes. Syncing or truncating that
// much at once would pause updates for seconds, so both are done in steps.

// The WAL's file is reused up to keptWALBytes. A commit truncates at most shrinkBytes of a larger one.
const keptWALBytes, shrinkBytes = 64 << 20, 16 << 20

// flushInterval is the pause between the syncs of a flusher.
const flushInterval = 100 * time.Millisecond

// shrinkWAL lets the next commit truncate the unused end of the WAL's file by one step, where PRAGMA journal_size_limit
// would truncate all of it. A file that is larger than the free space is truncated at once. SQLite never truncates
// pages that are in use.
func (c *conn) shrinkWAL() {
	wal := cStruct[lib.TWal](c.pager().FpWal)
	path := libc.GoString(wal.FzWalName)
	info, err := vfs.Stat(path)
	if err != nil || info.Size() <= keptWALBytes {
		return
	}
	wal.FmxWalSize, wal.FtruncateOnCommit = max(info.Size()-shrinkBytes, keptWALBytes), 1
	if space, err := vfs.Space(filepath.Dir(path)); err == nil && space.Free < uint64(info.Size()) {
		wal.FmxWalSize = keptWALBytes
	}
}

// flusher syncs the WAL and the file repeatedly, while the WAL grows and while it is copied. Otherwise one sync would
// write all of it, and the replica's write-ahead log on the same disk would wait.
type flusher struct {
	stop chan struct{}
	done task
}

// flushLargeWAL runs a flusher as long as the WAL has at least keptWALBytes in use.
func (db *DB) flushLargeWAL() {
	if db.conn.walPages < keptWALBytes/pageBytes {
		db.stopFlusher()
		return
	}
	if db.wal.flusher != nil {
		return
	}
	f := &flusher{stop: make(chan struct{}), done: make(task)}
	db.wal.flusher = f
	go func() {
		defer close(f.done)
		if err := f.run(db.path); err != nil {
			_ = db.fail(err) // the next call returns it
		}
	}()
}

func (db *DB) stopFlusher() {
	if f := db.wal.flusher; f != nil {
		close(f.stop)
		f.done.wait()
		db.wal.flusher = nil
	}
}

func (f *flusher) run(path string) error {
	c, err := connect(path, nil)
	if err != nil {
		return err
	}
	defer c.close()
	err = c.exec("SELECT 1 FROM prime_state") // opens the WAL
	for err == nil {
		select {
		case <-f.stop:
			return nil
		case <-time.After(flushInterval):
			err = cmp.Or(c.sync(lib.SQLITE_FCNTL_JOURNAL_POINTER), c.sync(lib.SQLITE_FCNTL_FILE_POINTER))
		}
	}
	return err
}
