package sqlite

import (
	"bytes"
	"testing"

	"github.com/primebft/prime/app"
)

func TestTrialReportsStopForAnotherSQLite(t *testing.T) {
	t.Parallel()
	for version, stops := range map[int]bool{1: false, 2: true} {
		rules := script(oneTable, "", "")
		rules.SQLite = map[int]string{2: "3.55.0"}
		db := open(t, rules)
		db.do("SELECT 1")
		result, err := db.TryMigration(t.Context(), app.Trial{Version: version, Rules: 9})
		must(t, err)
		must(t, db.Version(version, 2))
		if _, err := db.Apply(updates("SELECT 1"), []byte("p")); result.Stops != stops || (err != nil) != stops {
			t.Errorf("version %d: the trial has returned %+v, and Apply %v", version, result, err)
		}
	}
}

func TestTrialDigestCoversTheProgram(t *testing.T) {
	t.Parallel()
	const pending = "CREATE TABLE u (\nx)"
	for name, x := range map[string]struct {
		edit         func(*Rules)
		same8, same9 bool
	}{
		"later script": {func(r *Rules) { r.Migrations[2] = "DROP TABLE u" }, true, true},
		"line ends":    {func(r *Rules) { r.Migrations = crlf(r.Migrations...) }, false, true},
		"script":       {func(r *Rules) { r.Migrations[1] = "CREATE TABLE u (y)" }, false, false},
		"budget":       {func(r *Rules) { r.MaxSteps = 2_000_000 }, false, false},
		"SQLite":       {func(r *Rules) { r.SQLite = map[int]string{1: "3.55.0"} }, false, false},
	} {
		for protocol, same := range map[int]bool{8: x.same8, 9: x.same9} {
			digest := func(rules Rules, update string) []byte {
				db := open(t, rules)
				db.doUnder(protocol, update)
				result, err := db.TryMigration(t.Context(), app.Trial{Version: 1, Rules: protocol})
				must(t, err)
				return result.Digest
			}
			edited := script(oneTable, pending, "")
			x.edit(&edited)
			a, b := digest(script(oneTable, pending, ""), "SELECT 1"), digest(edited, "INSERT INTO t VALUES (1, 2)")
			if bytes.Equal(a, b) != same {
				t.Errorf("%s, rules %d: the digests are %x and %x", name, protocol, a, b)
			}
		}
	}
}

// A replica that replays the failure with an edited script would diverge. One that starts from a later checkpoint agrees.
func TestFailedScriptIsCorrectedAfterCheckpoint(t *testing.T) {
	t.Parallel()
	const table, index = "CREATE TABLE t (x)", "CREATE UNIQUE INDEX i ON t (x)"
	db := open(t, script(table, index, ""))
	db.do("INSERT INTO t VALUES (1), (1)")
	_, err := db.TryMigration(t.Context(), app.Trial{Version: 1, Rules: 9})
	wantError(t, err, "correct the data with updates, or the script")
	must(t, db.Version(1, 2))
	db.do("INSERT INTO t VALUES (1)")
	_, err = db.TryMigration(t.Context(), app.Trial{Version: 2, Rules: 9})
	wantError(t, err, "correct the data with updates; the cluster has already run this script")

	checkpoint := db.dump()
	must(t, db.Close())
	edited := script(table, "DELETE FROM t WHERE rowid > 1; "+index, "")
	kept, restored := openAt(t, db.path, edited), open(t, edited)
	must(t, restored.Restore(bytes.NewReader(checkpoint)))
	for _, db := range []replica{kept, restored} {
		must(t, db.Version(1, 2))
		db.expect("3", "SELECT count(*) FROM t")
		must(t, db.Version(2, 3))
		db.expect("1", "SELECT count(*) FROM t")
	}
	restored.expectSnapshot(kept.dump())
}
