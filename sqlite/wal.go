package sqlite

import (
	"cmp"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// SQLite starts its WAL again only after a checkpoint has copied all of it into the file. Another connection copies
// most of it while updates continue, and the writer only copies the rest. An open snapshot prevents all copies.

// The sizes of the WAL, in pages of 4 KiB, from which it is copied, and from which Apply waits for that.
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

// commit commits, and limits the size of the WAL.
func (db *DB) commit() error {
	c := db.conn
	if err := c.exec("COMMIT"); err != nil {
		return err
	}
	if db.copy == nil && c.walPages >= min(checkpointPages, db.maxWAL) {
		done := make(task)
		db.copy, db.copier = done, done
		go func() {
			defer close(done)
			db.copyWAL()
		}()
	}
	if c.walPages >= db.maxWAL {
		db.copy.wait()
	}
	return db.finishCopy()
}

// finishCopy copies the rest of the WAL, if another connection has copied the bulk.
func (db *DB) finishCopy() error {
	if db.copy == nil || !db.copy.ended() {
		return nil
	}
	db.copy = nil
	return db.conn.checkpoint()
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
		err = cmp.Or(c.checkpoint(), c.sync()) // SQLite would leave the sync to the last checkpoint
	}
	if err != nil {
		_ = db.fail(err) // the next call returns it
	}
}

// checkpoint copies the WAL into the file, as far as readers allow. It does not wait for them.
func (c *conn) checkpoint() error {
	c.walPages = 0
	return c.exec("PRAGMA wal_checkpoint(PASSIVE)")
}

// sync syncs the file through SQLite's descriptor. Closing another descriptor would release the process's locks.
func (c *conn) sync() error {
	out := c.tls.Alloc(8)
	defer c.tls.Free(8)
	if err := c.check(lib.Xsqlite3_file_control(c.tls, c.db, 0, lib.SQLITE_FCNTL_FILE_POINTER, out)); err != nil {
		return err
	}
	file := libc.AtomicLoadNUintptr(out, 0)
	methods := libc.AtomicLoadNUintptr(file+unsafe.Offsetof(lib.Tsqlite3_file{}.FpMethods), 0)
	method := libc.AtomicLoadNUintptr(methods+unsafe.Offsetof(lib.Tsqlite3_io_methods{}.FxSync), 0)
	sync := *(*func(*libc.TLS, uintptr, int32) int32)(unsafe.Pointer(&method))
	if sync(c.tls, file, lib.SQLITE_SYNC_NORMAL) != lib.SQLITE_OK {
		return &sqlError{code: lib.SQLITE_IOERR, text: "cannot sync the file", cause: c.errno()}
	}
	return nil
}

func onCommit(_ *libc.TLS, _, db, _ uintptr, pages int32) int32 {
	connOf(db).walPages = pages
	return lib.SQLITE_OK
}
