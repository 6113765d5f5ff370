package sqlite

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"sync"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/internal/sys/vfs"
)

// view is a writable copy of the database that takes only the space of its changes. Its own file is empty, and reads of
// that file are served from a read transaction of the original. Its writes stay in a WAL that is never copied.
type view struct {
	*conn
	path    string
	base    *conn   // of the original
	pages   int64   // of the original
	file    uintptr // the sqlite3_file of path
	methods uintptr // its sqlite3_io_methods
	reads   int64   // of pages of the original
	err     error   // of such a read
}

// views maps a file to its *view, for the callbacks from SQLite.
var views sync.Map

// openView opens a view of the database's last commit. Its files are beside the database, and have no names.
func openView(database string, interrupted func(*view) bool) (_ *view, err error) {
	v := &view{}
	v.base, err = connect(database, nil)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = cmp.Or(v.err, err)
			v.close()
		}
	}()
	// The first read fixes what the transaction sees.
	if err := v.base.script("PRAGMA cache_size = 64", "BEGIN", "SELECT 1 FROM prime_state"); err != nil {
		return nil, err
	}
	v.pages = v.base.size() / pageBytes
	target, err := vfs.EvalSymlinks(database)
	if err != nil {
		return nil, err
	}
	v.path = target + tempInfix + rand.Text()
	f, err := vfs.OpenWith(v.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = f.Close()
	}
	if err == nil {
		v.conn, err = connectWith(v.path, func() bool { return v.conn != nil && interrupted(v) }, v.open)
	}
	if err == nil { // the read opens the WAL
		err = cmp.Or(v.set(lib.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true),
			v.script("PRAGMA cache_spill = 1", "SELECT 1 FROM prime_state")) // spill early, so that the space is checked
	}
	for _, suffix := range []string{"-shm", "-wal", ""} {
		if failure := vfs.Remove(v.path + suffix); !errors.Is(failure, fs.ErrNotExist) {
			err = cmp.Or(err, failure)
		}
	}
	return v, err
}

// open opens the empty file, and redirects its reads.
func (v *view) open(files *fileSystem, tls *libc.TLS, path, file uintptr, flags int32, outFlags uintptr) int32 {
	v.methods = libc.Xmalloc(tls, libc.Tsize_t(unsafe.Sizeof(lib.Tsqlite3_io_methods{})))
	if v.methods == 0 {
		return lib.SQLITE_NOMEM
	}
	rc := files.openFile(tls, path, file, flags, outFlags)
	if rc != lib.SQLITE_OK {
		return rc
	}
	f, methods := cStruct[lib.Tsqlite3_file](file), cStruct[lib.Tsqlite3_io_methods](v.methods)
	*methods = *cStruct[lib.Tsqlite3_io_methods](f.FpMethods)
	methods.FxRead, methods.FxFileSize = cFunc(onViewRead), cFunc(onViewSize)
	f.FpMethods, v.file = v.methods, file
	views.Store(file, v)
	return lib.SQLITE_OK
}

func viewOf(file uintptr) *view {
	v, _ := views.Load(file)
	return v.(*view)
}

func onViewSize(_ *libc.TLS, file, size uintptr) int32 {
	*cStruct[int64](size) = viewOf(file).pages * pageBytes
	return lib.SQLITE_OK
}

// onViewRead serves a read within one page.
func onViewRead(_ *libc.TLS, file, buffer uintptr, n int32, offset int64) int32 {
	v, to, copied := viewOf(file), libc.GoBytes(buffer, int(n)), 0
	v.reads++
	err := v.base.each("SELECT data FROM sqlite_dbpage WHERE pgno = ?", []any{offset/pageBytes + 1}, func(s *stmt) error {
		page, err := s.column(0)
		if len(page.bytes) == pageBytes {
			copied = copy(to, page.bytes[offset%pageBytes:])
		}
		return err
	})
	switch {
	case err != nil:
		v.err = err
		return lib.SQLITE_IOERR_READ
	case copied < len(to):
		clear(to[copied:])
		return lib.SQLITE_IOERR_SHORT_READ
	}
	return lib.SQLITE_OK
}

// written returns the bytes of the pages in the view's WAL, including those of an open transaction.
func (v *view) written() int64 {
	wal := v.pager().FpWal
	if wal == 0 {
		return 0
	}
	return int64(cStruct[lib.TWal](wal).Fhdr.FmxFrame) * pageBytes
}

func (v *view) close() {
	if v.conn != nil {
		v.conn.close()
	}
	views.CompareAndDelete(v.file, v)
	libc.Xfree(v.base.tls, v.methods)
	v.base.close()
}
