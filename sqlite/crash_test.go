package sqlite

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// A crash after any commit of Clear, Restore and Apply causes no rebuild.
func TestCrashAfterAnyCommitKeepsTheFileTrusted(t *testing.T) {
	t.Parallel()
	const walHeader, frame = 32, 24 + pageBytes
	for _, rules := range []int{8, 9} {
		db := open(t, script(gappedTable))
		db.doUnder(rules, manyRows+"8")
		snapshot := db.dump()
		db = db.restart()
		file, err := os.ReadFile(db.path)
		must(t, err)
		reader, err := connect(db.path, nil) // keeps the WAL
		must(t, err)
		must(t, reader.script("BEGIN", "SELECT 1 FROM prime_state"))
		db.doUnder(rules, manyRows+"3", manyRows+"5\nfail", "DELETE FROM t")
		must(t, db.Restore(bytes.NewReader(snapshot)))
		db.doUnder(rules, manyRows+"3")
		wal, err := os.ReadFile(db.path + "-wal")
		must(t, err)
		reader.close()
		commits := 0
		for end := walHeader + frame; end <= len(wal); end += frame {
			if bytes.Equal(wal[end-frame+4:][:4], make([]byte, 4)) { // only a commit has the size of the database
				continue
			}
			commits++
			path := filepath.Join(t.TempDir(), "c.db")
			must(t, os.WriteFile(path, file, 0o600))
			must(t, os.WriteFile(path+"-wal", wal[:end], 0o600))
			if c := openAt(t, path, db.rules); c.trust != trusted || c.restart().trust != trusted {
				t.Errorf("rules %d, commit %d: distrusted", rules, commits)
			}
		}
		if commits < 3 {
			t.Errorf("rules %d: the WAL has only %d commits", rules, commits)
		}
	}
}
