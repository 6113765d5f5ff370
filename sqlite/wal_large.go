package sqlite

import (
	"cmp"
	"os"
	"time"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// A long reader, such as the snapshot after a bulk load, lets the WAL grow to gigabytes. Syncing or truncating that
// much at once would pause updates for seconds, so both are done in steps.

// The WAL's file is reused up to keptWALBytes. A commit truncates at most shrinkBytes of a larger one.
const keptWALBytes, shrinkBytes = 64 << 20, 16 << 20

// flushInterval is the pause between the syncs of a flusher.
const flushInterval = 100 * time.Millisecond

// shrinkWAL lets the next commit truncate the unused end of the WAL's file by one step, where PRAGMA journal_size_limit
// would truncate all of it. SQLite never truncates pages that are in use.
func (c *conn) shrinkWAL() {
	tree, _ := c.tree()
	wal := cStruct[lib.TWal](cStruct[lib.TPager](tree.FpPager).FpWal)
	info, err := os.Stat(libc.GoString(wal.FzWalName))
	if err != nil { // the WAL of a migration's trial has no name
		return
	}
	wal.FmxWalSize = max(info.Size()-shrinkBytes, keptWALBytes)
	if info.Size() > keptWALBytes {
		wal.FtruncateOnCommit = 1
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
