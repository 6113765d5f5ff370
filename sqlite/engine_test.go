package sqlite

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/config"
)

func TestUntestedModulesAreRefused(t *testing.T) {
	t.Parallel()
	const sqlite, libc = "modernc.org/sqlite", "modernc.org/libc"
	goMod, err := os.ReadFile("go.mod")
	must(t, err)
	for _, m := range testedModules {
		if !bytes.Contains(goMod, []byte("\t"+m.Path+" "+m.Version+"\n")) {
			t.Errorf("go.mod lacks %s %s; see docs/spec/sqlite-file.md before you change SQLite", m.Path, m.Version)
		}
	}
	tested := &testedModules[0]
	for _, c := range []struct {
		linked       debug.Module
		source, want string
	}{
		{*tested, testedSource, ""},
		{debug.Module{Path: sqlite, Version: "v1.99.0", Replace: tested}, testedSource, ""},
		{debug.Module{Path: sqlite, Version: "v1.64.1"}, testedSource, "untested modernc.org/sqlite v1.64.1,"},
		{debug.Module{Path: libc, Version: "v1.99.0"}, testedSource, "untested modernc.org/libc v1.99.0,"},
		{debug.Module{Path: sqlite, Version: tested.Version, Replace: &debug.Module{Path: "../fork", Version: "(devel)"}},
			testedSource, "untested ../fork (devel),"},
		{debug.Module{}, "2027-01-01", "untested SQLite 2027-01-01,"},
	} {
		problem := checkModules([]*debug.Module{&c.linked}, c.source)
		if (problem == nil) != (c.want == "") {
			t.Errorf("%v: got %v, want %q", c.linked, problem, c.want)
		} else if problem != nil {
			wantError(t, problem, c.want)
			wantError(t, problem, "go mod edit -replace modernc.org/sqlite=modernc.org/sqlite@v1.64.0 -replace")
		}
	}
}

func TestOpenChecksEngines(t *testing.T) {
	t.Parallel()
	for want, engines := range map[string]map[int]string{
		"which has no migration":          {1: "3.99.0"},
		`invalid version "v1.64.0"`:       {0: "v1.64.0"},
		"gives it no application version": {0: "3.99.0"},
	} {
		rules := script(oneTable)
		rules.SQLite = engines
		_, err := Open(filepath.Join(t.TempDir(), "test.db"), rules)
		if wantError(t, err, want); len(config.Problems(err)) != 1 {
			t.Errorf("%v is no config.Problem", err)
		}
	}
}

// LinkEngine makes the process claim to have another SQLite.
func LinkEngine(version string) { linkedEngine = version }

// It changes linkedEngine, so it is not parallel.
func TestEachVersionHasOneEngine(t *testing.T) {
	const next = "3.99.0"
	defer LinkEngine(lib.SQLITE_VERSION)
	rules := script(gappedTable, "", "")
	rules.SQLite = map[int]string{1: next}
	for _, protocol := range []int{8, 9} {
		LinkEngine(lib.SQLITE_VERSION)
		db := open(t, rules)
		db.doUnder(protocol, "INSERT INTO t VALUES (6)")
		last := db.dump()
		must(t, db.Version(1, 1))
		_ = expectStopped(t, db, "SELECT 1", "version 1 needs SQLite 3.99.0, and this program has "+firstEngine)
		must(t, db.Close())

		LinkEngine(next)
		_ = expectStopped(t, db.restart(), "SELECT 1", "rebuilt from the cluster") // with the other's indexes
		db = open(t, rules)
		must(t, db.Restore(bytes.NewReader(last)))
		if !bytes.Equal(db.dump(), last) {
			t.Error("the snapshot has changed")
		}
		_ = expectStopped(t, db, "SELECT 1", "version 0 needs SQLite "+firstEngine) // as in a replay
		db = db.restart()
		must(t, db.Version(2, 1))
		if got := db.doUnder(protocol, "SELECT x FROM t"); got != "1;5;6" {
			t.Errorf("got %q", got)
		}
		if protocol == 8 {
			continue
		}

		// A program whose entry was removed cannot continue that state.
		after := db.dump()
		must(t, db.Close())
		LinkEngine(lib.SQLITE_VERSION)
		_, err := Open(db.path, script(rules.Migrations...))
		const want = "SQLite 3.99.0 has executed its application version 2"
		wantError(t, err, want)
		wantError(t, open(t, script(rules.Migrations...)).Restore(bytes.NewReader(after)), want)
	}
}
