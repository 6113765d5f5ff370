package sqlite

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/internal/sys/vfs"
)

// tempInfix separates the name of a database from the random name of one of its temporary files.
const tempInfix = "-temp-"

// queryReserve is the free space that a query's temporary file leaves to the replica, in addition to its own size.
const queryReserve = 64 << 20

// fileSystem is the VFS of one connection: a copy of SQLite's default VFS that creates temporary files beside the
// database. SQLite's own setting for their directory applies to the whole process.
type fileSystem struct {
	handle  uintptr // the sqlite3_vfs
	name    uintptr // under which it is registered
	base    uintptr // the default sqlite3_vfs
	temp    uintptr // the path of temporary files, or 0 until the database is open
	now     int64   // the agreed timestamp, which replaces the clock
	methods uintptr // the queryMethods
	inQuery bool    // a query is running that is not ordered, and may thus fail at one replica
	// openDatabase, unless it is nil, replaces openFile for the database itself, and may call it.
	openDatabase opener
}

// queryMethods are the methods of a query's temporary files.
type queryMethods struct {
	lib.Tsqlite3_io_methods
	write uintptr // the method that onQueryWrite replaces
	path  uintptr
}

// opener is the method xOpen of a VFS.
type opener func(fs *fileSystem, tls *libc.TLS, path, file uintptr, flags int32, outFlags uintptr) int32

// fileSystems maps a handle to its *fileSystem, for the callbacks from SQLite.
var fileSystems sync.Map

// cStruct returns the C structure at an address.
func cStruct[T any](address uintptr) *T { return *(**T)(unsafe.Pointer(&address)) }

// goFunc is the inverse of cFunc.
func goFunc[F any](pointer uintptr) F { return *(*F)(unsafe.Pointer(&pointer)) }

func newFileSystem(tls *libc.TLS, openDatabase opener) (*fileSystem, error) {
	fs := &fileSystem{
		handle:       libc.Xmalloc(tls, libc.Tsize_t(unsafe.Sizeof(lib.Tsqlite3_vfs{}))),
		name:         cCopy(tls, "prime-"+rand.Text()),
		base:         lib.Xsqlite3_vfs_find(tls, 0),
		methods:      libc.Xmalloc(tls, libc.Tsize_t(unsafe.Sizeof(queryMethods{}))),
		openDatabase: openDatabase,
	}
	if min(fs.handle, fs.name, fs.base, fs.methods) == 0 {
		fs.free(tls)
		return nil, errNoMemory
	}
	base := cStruct[lib.Tsqlite3_vfs](fs.base)
	mutex := lib.Xsqlite3_mutex_alloc(tls, lib.SQLITE_MUTEX_STATIC_MAIN) // guards the list of all VFSes
	lib.Xsqlite3_mutex_enter(tls, mutex)
	methods := *base
	lib.Xsqlite3_mutex_leave(tls, mutex)
	methods.FzName, methods.FxOpen, methods.FxCurrentTimeInt64 = fs.name, cFunc(onOpen), cFunc(onCurrentTime)
	*cStruct[lib.Tsqlite3_vfs](fs.handle) = methods
	fileSystems.Store(fs.handle, fs)
	lib.Xsqlite3_vfs_register(tls, fs.handle, 0)
	return fs, nil
}

// close must follow the close of the connection.
func (fs *fileSystem) close(tls *libc.TLS) {
	lib.Xsqlite3_vfs_unregister(tls, fs.handle)
	fileSystems.Delete(fs.handle)
	fs.free(tls)
}

func (fs *fileSystem) free(tls *libc.TLS) {
	libc.Xfree(tls, fs.handle)
	libc.Xfree(tls, fs.name)
	libc.Xfree(tls, fs.temp)
	libc.Xfree(tls, fs.methods)
}

func onOpen(tls *libc.TLS, handle, path, file uintptr, flags int32, outFlags uintptr) int32 {
	found, _ := fileSystems.Load(handle)
	fs := found.(*fileSystem)
	cStruct[lib.Tsqlite3_file](file).FpMethods = 0 // SQLite closes the file otherwise, even after an error
	switch {
	case path == 0:
		return fs.openTemporary(tls, file, flags, outFlags)
	case flags&lib.SQLITE_OPEN_MAIN_DB == 0:
		return fs.openFile(tls, path, file, flags, outFlags)
	}
	// SQLite has resolved symbolic links. It expects a list of parameters after a path, which a NUL ends.
	fs.temp = cCopy(tls, libc.GoString(path)+tempInfix+rand.Text()+"\x00")
	switch {
	case fs.temp == 0:
		return lib.SQLITE_NOMEM
	case fs.openDatabase != nil:
		return fs.openDatabase(fs, tls, path, file, flags, outFlags)
	}
	return fs.openFile(tls, path, file, flags, outFlags)
}

// openFile opens a file with the default VFS.
func (fs *fileSystem) openFile(tls *libc.TLS, path, file uintptr, flags int32, outFlags uintptr) int32 {
	type xOpen = func(tls *libc.TLS, vfs, path, file uintptr, flags int32, outFlags uintptr) int32
	return goFunc[xOpen](cStruct[lib.Tsqlite3_vfs](fs.base).FxOpen)(tls, fs.base, path, file, flags, outFlags)
}

// openTemporary opens a new file that has no name. SQLite unlinks it before the first write, so one path serves all
// files of a connection, and a crash leaves at most an empty file, which Open removes.
func (fs *fileSystem) openTemporary(tls *libc.TLS, file uintptr, flags int32, outFlags uintptr) int32 {
	// If SQLite fails to create a file, it tries to read it, and reports only that the file does not exist.
	path := libc.GoString(fs.temp)
	f, err := vfs.OpenWith(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		errno, _ := errors.AsType[syscall.Errno](err)
		libc.AssignPtrInt32(libc.X__errno_location(tls), int32(errno))
		if errno == syscall.ENOSPC {
			return lib.SQLITE_FULL
		}
		return lib.SQLITE_CANTOPEN
	}
	rc := fs.openFile(tls, fs.temp, file, flags&^lib.SQLITE_OPEN_EXCLUSIVE, outFlags)
	if rc == lib.SQLITE_OK && fs.inQuery {
		opened, m := cStruct[lib.Tsqlite3_file](file), cStruct[queryMethods](fs.methods)
		original := cStruct[lib.Tsqlite3_io_methods](opened.FpMethods)
		*m = queryMethods{*original, original.FxWrite, fs.temp}
		m.FiVersion = 1 // with version 3, a sort allocates its space before it writes
		m.FxWrite, opened.FpMethods = cFunc(onQueryWrite), fs.methods
	}
	return rc
}

// onQueryWrite reports a full disk early. If a query took the last block, a write of the replica could fail.
func onQueryWrite(tls *libc.TLS, file, buffer uintptr, n int32, offset int64) int32 {
	m := cStruct[queryMethods](cStruct[lib.Tsqlite3_file](file).FpMethods)
	if size := offset + int64(n); size/spaceCheckBytes > offset/spaceCheckBytes {
		space, err := vfs.Space(filepath.Dir(libc.GoString(m.path)))
		if err == nil && space.Free < uint64(queryReserve+size) {
			libc.AssignPtrInt32(libc.X__errno_location(tls), int32(syscall.ENOSPC)) // see conn.end
			return lib.SQLITE_FULL
		}
	}
	type xWrite = func(tls *libc.TLS, file, buffer uintptr, n int32, offset int64) int32
	return goFunc[xWrite](m.write)(tls, file, buffer, n, offset)
}
