package sqlite

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/primebft/prime/config"
)

// Two replicas with one file would both execute each record.
func TestSharedFileExecutesOnce(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x)"))
	links := t.TempDir()
	must(t, os.Symlink(db.path, filepath.Join(links, "file")))
	must(t, os.Symlink(filepath.Dir(db.path), filepath.Join(links, "dir")))
	paths := []string{db.path, filepath.Join(links, "file"), filepath.Join(links, "dir", filepath.Base(db.path))}
	for _, path := range paths {
		_, err := Open(path, db.rules)
		wantError(t, err, "in use by another replica")
		if _, ok := errors.AsType[*config.Problem](err); !ok {
			t.Errorf("%v is no config.Problem", err)
		}
	}
	db.expect("1", "exec INSERT INTO t VALUES (1)")
	must(t, db.Close())
	for _, path := range paths {
		next := openAt(t, path, db.rules)
		next.expect("1", "SELECT count(*) FROM t")
		must(t, next.Close())
	}
}

func TestOpenRemovesTemporaryFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const random = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	for _, name := range []string{"a[.db-temp-" + random, "a[.db-temp-notes", "b.db-temp-" + random} {
		must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	must(t, openAt(t, filepath.Join(dir, "a[.db"), script("")).Close())
	entries, err := os.ReadDir(dir)
	must(t, err)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if want := []string{"a[.db", "a[.db-lock", "a[.db-temp-notes", "b.db-temp-" + random}; !slices.Equal(names, want) {
		t.Errorf("got the files %q, want %q", names, want)
	}
}
