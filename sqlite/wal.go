package sqlite

import (
	"cmp"
	"math/bits"
	"sync/atomic"
	"time"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// SQLite starts its WAL again only after a checkpoint has copied all of it into the file. Another connection copies
// most of it while updates continue, and the writer only copies the rest. An open snapshot prevents all copies.

const pageBytes = 4096

// The sizes of the WAL, in pages, from which it is copied, and of which a quarter is reported if a reader holds it.
const checkpointPages, maxWALPages = 4096, 1 << 18

// task is closed when work on another goroutine has ended. A nil task has ended.
type task chan struct{}

func (t task) ended() bool {
	select {
	case <-t:
		return true
	default:
		return t == nil
	}
}

func (t task) wait() {
	if t != nil {
		<-t
	}
}

// walState is what a DB knows about its WAL. DB.mu guards all but backlog.
type walState struct {
	// held is the size of the WAL, in pages, when a reader last kept it from starting again; 0 if it has since. Only
	// later pages start another copy.
	held    int32
	retry   *time.Timer  // repeats the copy while held is not 0, also in an idle cluster
	backlog atomic.Int32 // pages that readers kept the last copyWAL from copying
	logged  int32        // pages in the last message about another program's transaction; 0 once that has ended
	drain   drain
	flusher *flusher // nil unless the WAL is large
}

const retryCopyAfter = time.Second

// commit commits a state, and has the WAL copied. It never waits for a reader.
func (db *DB) commit(s state) error {
	c := db.conn
	if err := db.commitSealed(s); err != nil {
		return err
	}
	if c.walPages < db.wal.held {
		db.setHeld(0)
	}
	if c.walPages-db.wal.held >= min(checkpointPages, db.maxWAL) {
		db.startCopy()
	}
	defer db.flushLargeWAL()
	return cmp.Or(db.finishCopy(), db.drainViews())
}

// startCopy copies the WAL on another goroutine, unless a copy or a snapshot is in progress.
func (db *DB) startCopy() {
	if db.copy != nil {
		return
	}
	done := make(task)
	db.copy, db.copier = done, done
	go func() {
		defer close(done)
		db.copyWAL()
	}()
}

// finishCopy copies the rest of the WAL, if another connection has copied the bulk.
func (db *DB) finishCopy() error {
	if db.copy == nil || !db.copy.ended() {
		return nil
	}
	db.copy = nil
	if db.wal.backlog.Load() < checkpointPages { // or a reader that has just ended would leave all of it to the writer
		if err := db.conn.checkpoint(); err != nil {
			return err
		}
	}
	db.setHeld(db.conn.walPages)
	return nil
}

// setHeld records the pages that readers keep in the WAL, and reports them from a quarter of its limit on.
func (db *DB) setHeld(pages int32) {
	before, limit := db.wal.held, db.maxWAL/4
	db.wal.held = pages
	if before == 0 && pages > 0 {
		db.wal.retry = time.AfterFunc(retryCopyAfter, db.retryCopy)
	} else if before > 0 && pages == 0 {
		db.wal.retry.Stop()
	}
	switch {
	case pages >= limit && db.trialHoldsWAL(): // it watches the free space itself
	case pages >= limit && db.viewsHoldWAL():
	case pages >= limit:
		const problem = "a long read transaction, such as that of an sqlite3 shell or a backup tool, lets the " +
			"database's WAL grow until the disk is full; end that transaction"
		db.warn(warnReader, problem)
		if bits.Len32(uint32(pages)) > bits.Len32(uint32(db.wal.logged)) { // it has doubled
			db.wal.logged = pages
			db.rules.Log.Warn("sqlite: "+problem, "file", db.path+"-wal", "bytes", int64(pages)*pageBytes)
		}
	case db.wal.logged > 0:
		db.wal.logged = 0
		db.resolve(warnReader)
		db.rules.Log.Info("sqlite: the long read transaction has ended", "file", db.path+"-wal")
	}
}

func (db *DB) retryCopy() {
	_ = db.use(func(*conn) error { // the next call returns an error
		err := cmp.Or(db.finishCopy(), db.drainViews())
		db.flushLargeWAL()
		if err == nil && db.wal.held > 0 {
			db.startCopy()
			db.wal.retry.Reset(retryCopyAfter)
		}
		return err
	})
}

// copyWAL may run on any goroutine. Each pass copies what was added during the previous one.
func (db *DB) copyWAL() {
	if db.failed() != nil {
		return
	}
	c, err := connect(db.path, nil)
	if err == nil {
		defer c.close()
	}
	for pass := 0; pass < 3 && err == nil; pass++ {
		var backlog int32
		backlog, _, err = c.copyPages(lib.SQLITE_CHECKPOINT_PASSIVE)
		db.wal.backlog.Store(backlog)
		err = cmp.Or(err, c.sync(lib.SQLITE_FCNTL_FILE_POINTER)) // SQLite would leave the sync to the last checkpoint
	}
	if err != nil {
		_ = db.fail(err) // the next call returns it
	}
}

// checkpoint copies the WAL into the file, as far as readers allow. It does not wait for them. It resets walPages if
// the next commit will start the WAL again.
func (c *conn) checkpoint() error {
	timeout := cStruct[lib.Tsqlite3](c.db).FbusyTimeout
	lib.Xsqlite3_busy_timeout(c.tls, c.db, 0)
	defer lib.Xsqlite3_busy_timeout(c.tls, c.db, timeout)
	_, busy, err := c.copyPages(lib.SQLITE_CHECKPOINT_RESTART)
	if !busy {
		c.walPages = 0
	}
	return err
}

// copyPages runs a checkpoint of SQLite, and returns the number of pages that it has left.
func (c *conn) copyPages(mode int32) (backlog int32, busy bool, err error) {
	out := c.tls.Alloc(8)
	defer c.tls.Free(8)
	rc := lib.Xsqlite3_wal_checkpoint_v2(c.tls, c.db, 0, mode, out, out+4)
	backlog = *cStruct[int32](out) - *cStruct[int32](out + 4)
	if rc == lib.SQLITE_BUSY {
		return backlog, true, nil
	}
	return backlog, false, c.check(rc)
}

// sync syncs the file or its WAL, as selected by a file control, through SQLite's descriptor. Closing another
// descriptor would release the process's locks.
func (c *conn) sync(which int32) error {
	out := c.tls.Alloc(8)
	defer c.tls.Free(8)
	if err := c.check(lib.Xsqlite3_file_control(c.tls, c.db, 0, which, out)); err != nil {
		return err
	}
	file := *cStruct[uintptr](out)
	methods := cStruct[lib.Tsqlite3_io_methods](cStruct[lib.Tsqlite3_file](file).FpMethods)
	sync := goFunc[func(*libc.TLS, uintptr, int32) int32](methods.FxSync)
	if sync(c.tls, file, lib.SQLITE_SYNC_NORMAL) != lib.SQLITE_OK {
		return &sqlError{code: lib.SQLITE_IOERR, text: "cannot sync the file", cause: c.errno()}
	}
	return nil
}

func onCommit(_ *libc.TLS, _, db, _ uintptr, pages int32) int32 {
	connOf(db).walPages = pages
	return lib.SQLITE_OK
}
