package sqlite

import (
	"errors"
	"os"
	"strconv"
	"syscall"
	"testing"
)

// replaceWAL makes the database's descriptor of its WAL refer to another file.
func replaceWAL(t *testing.T, db replica, name string, flag int) {
	other, err := os.OpenFile(name, flag, 0)
	must(t, err)
	defer other.Close()
	entries, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	for _, e := range entries {
		fd, _ := strconv.Atoi(e.Name())
		if target, _ := os.Readlink("/proc/self/fd/" + e.Name()); target == db.path+"-wal" && fd != int(other.Fd()) {
			must(t, syscall.Dup3(int(other.Fd()), fd, syscall.O_CLOEXEC))
			return
		}
	}
	t.Fatal("the WAL is not open")
}

func TestWriteErrorsStop(t *testing.T) {
	t.Parallel()
	for name, rows := range map[string]string{"in the commit": "1", "in a statement": "500"} {
		for _, full := range []bool{true, false} {
			t.Run(name+" "+strconv.FormatBool(full), func(t *testing.T) {
				db := open(t, script("CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, x)"))
				db.do("INSERT INTO t (x) VALUES (1)")
				db = db.restart()
				must(t, db.conn.exec("PRAGMA cache_size = 10"))
				want := syscall.ENOSPC
				if full {
					replaceWAL(t, db, "/dev/full", os.O_RDWR)
				} else {
					replaceWAL(t, db, db.path+"-wal", os.O_RDONLY)
					want = syscall.EBADF
				}
				if err := expectStopped(t, db, manyRows+rows, "disk"); !errors.Is(err, want) {
					t.Errorf("%v does not wrap %v", err, want)
				}
				db = db.restart()
				if position, err := db.Position(); string(position) != "position" {
					t.Errorf("got the position %q, %v", position, err)
				}
				db.expect("1,1", "SELECT * FROM t")
			})
		}
	}
}
