package sqlite

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sys/vfs"
)

// unlinkedFiles returns the former paths of the open files of this process that have no name.
func unlinkedFiles(t *testing.T) (paths []string) {
	entries, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	for _, e := range entries {
		target, _ := os.Readlink("/proc/self/fd/" + e.Name()) // it may have been closed
		if path, ok := strings.CutSuffix(target, " (deleted)"); ok {
			paths = append(paths, path)
		}
	}
	return paths
}

const largeTable = "CREATE TABLE t (x); INSERT INTO t " + endless + "SELECT printf('%01000d', i) FROM r LIMIT 2000"

// The system's temporary directory is often small, and is not encrypted with the data directory. The test counts the
// files of the whole process, so it is not parallel.
func TestTemporaryFilesStayBesideTheDatabase(t *testing.T) {
	databases := []replica{open(t, script(largeTable)), open(t, script(largeTable))}
	for name, sql := range map[string]string{
		"statement journal": "UPDATE t SET x = 'x' || substr(x, 2) RETURNING 1",
		"sort":              "SELECT x FROM t ORDER BY x DESC",
		"transient index":   "SELECT 1 WHERE 'y' NOT IN (SELECT x || x FROM t)",
	} {
		for _, db := range databases {
			db.do("SELECT 1")
			before := len(unlinkedFiles(t))
			var beside, all int
			_, err := db.begin(true)
			must(t, errors.Join(err, db.conn.script("PRAGMA cache_size = 10", "SAVEPOINT s")))
			must(t, db.conn.each(sql, nil, func(*stmt) error {
				if all > 0 {
					return nil
				}
				for _, path := range unlinkedFiles(t) {
					all++
					if strings.HasPrefix(path, db.path+tempInfix) {
						beside++
					}
				}
				return nil
			}))
			must(t, db.conn.exec("ROLLBACK"))
			if beside == 0 || beside != all-before {
				t.Errorf("%s: %d of %d temporary files are beside the database", name, beside, all-before)
			}
			if left, _ := filepath.Glob(db.path + tempInfix + "*"); len(left) > 0 {
				t.Errorf("%s: has left %q", name, left)
			}
		}
	}
}

func TestTemporaryFileErrorsStop(t *testing.T) {
	t.Parallel()
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EMFILE} {
		db := open(t, script(largeTable))
		db.rules.MaxSteps = 2 * inMemorySteps
		db.do("SELECT 1")
		stop := vfs.Intercept(filepath.Dir(db.path), func(vfs.Op) (func(), error) { return nil, errno })
		err := expectStopped(t, db, "UPDATE t SET x = 'x' || substr(x, 2)", db.path)
		stop()
		if !errors.Is(err, errno) {
			t.Errorf("%v does not wrap %v", err, errno)
		}
	}
}
