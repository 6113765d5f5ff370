package sqlite_test

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// plantedBugs each remove the answer to one hazard.
var plantedBugs = []struct{ name, file, old, new string }{
	{"functions", "guard.go", "case allowedFunctions[name],", "case true,"},
	{"subtypes", "guard.go", "r == restoring && subtypeFunctions[name]", "false"},
	{"statements", "guard.go", `switch word = strings.ToUpper(word); word {`, `switch "" {`},
	{"internal tables", "guard.go", `name := strings.ToLower(strings.Trim(token, "'\"` + "`" + `[]"))`, `name := ""`},
	{"rollback", "guard.go", `strings.EqualFold(token, "ROLLBACK")`, "false"},
	{"last row ID", "budget.go", "newRowID == math.MaxInt64", "newRowID == math.MinInt64"},
	{"row IDs", "snapshot.go", `slices.Insert(columns, 0, aliases[0]), "NOT`, `columns, "NOT`},
	{"hidden row IDs", "snapshot.go", "strings.EqualFold(alias, name)", "false"},
	{"order of creation", "snapshot.go", `"ORDER BY type <> 'table', rowid"`, `"ORDER BY type <> 'table', name"`},
	{"triggers last", "snapshot.go", `"ORDER BY type <> 'table', rowid"`, `"ORDER BY rowid"`},
	{"converted values", "restore.go", "v = string(b)", `v = strings.Replace(string(b), " 10:00:00", "T10:00:00Z", 1)`},
	{"counters", "snapshot.go", "err = s.conn.each(l.dump, nil,",
		`err = s.conn.each(strings.Replace(l.dump, "sequence\" NOT INDEXED", "sequence\" WHERE 0", 1), nil,`},
	{"foreign keys in Restore", "restore.go", "foreign_keys = OFF", "foreign_keys = ON"},
	{"exhausted counter", "stmt.go", "rc == lib.SQLITE_FULL &&", "false &&"},
	{"deferred keys", "apply.go", "c.violatesDeferredKey()", "false"},
	{"lost transaction", "apply.go", "case !c.inTransaction():", "case false:"},
	{"writes in Query", "tx.go", "s.writes && tx.access == readOnly", "false"},
	{"cached steps", "stmt.go", "VM_STEP, 1)", "VM_STEP, 0)"},
	{"stale count", "tx.go", "err == nil && s.writes:", "err == nil:"},
	{"nil payload", "tx.go", "case bool:", "case []byte:\nif typed == nil {\nv = nil\n}\ncase bool:"},
	{"random names", "stmt.go", "`:\\d\\d+$`", "`^:$`"},
	{"generated columns", "migrate.go", "err = c.checkTable(o.name)", "err = nil"},
	{"clock", "vfs.go", "cFunc(onCurrentTime)", "methods.FxCurrentTimeInt64"},
	{"time after a restart", "catalog.go", "= s.time, !s.rules9()", "= c.files.now, !s.rules9()"},
	{"sizes after a restart", "apply.go", "position, db.conn.catalog.encode()", "position, a.state.sizes"},
	{"sizes of a failed call", "call.go", "c.catalog.undo(0)", "c.catalog.keep()"},
	{"sizes of a failed statement", "budget.go", "if s.undone {", "if false {"},
	{"sizes after OR FAIL", "internals.go", "FerrorAction != lib.OE_Fail", "FerrorAction != 0"},
	{"sizes after a migration", "catalog.go", "!c.changed[strings.ToLower(t.name)]",
		`(strings.HasPrefix(t.name, "log") || !c.changed[t.name])`},
	{"bytes of a table", "catalog.go", "t.bytes = old.bytes", "t.bytes = 0"},
	{"deletions in the log", "rowlog.go", "existed && !exists", "false"},
	{"first note of a key", "rowlog.go", "slices.SortStableFunc(l.keys, compareKeys)",
		"slices.Reverse(l.keys)\nslices.SortStableFunc(l.keys, compareKeys)"},
	{"end of a batch", "rowlog.go", "s.format, s.log = format3,", "l.credit = 0\ns.format, s.log = format3,"},
	{"altered tables", "guard.go", "c.log.void(first)", "_ = first"},
	{"writes of a migration", "budget.go", "c.role == migrating && c.log.active()", "false"},
	{"limit of the notes", "rowlog.go", "if l.voided[t.name] {", "if t.number == 0 {"},
	{"early drop", "rowlog_sweep.go", "mark.circle+1", "mark.circle"},
	{"order of keys", "rowlog_keys.go", `beyond = "<"`, `beyond = ">"`},
	{"rows before the fill", "rowlog_sweep.go", "if t.number != at.table {", "if len(from) != len(t.access.key) {"},
	{"rows after the fill", "rowlog_snapshot.go", "if t.number != fill.table {", "if len(fill.key) != len(t.access.key) {"},
	{"marks after a restore", "rowlog_snapshot.go", "l.storePlace(offset, mark)", "l.storePlace(l.start, mark)"},
	{"debt of a new number", "rowlog.go", "l.debt += sweepRatio * t.bytes", "_ = t.bytes"},
	{"fill before the sweep", "rowlog_sweep.go", "together && !renumbered:", "together || renumbered:"},
	{"sweep of a partly filled table", "rowlog_sweep.go", "case len(fill.key) == 0:", "case true:"},
	{"repeated columns of a key", "internals.go", "max(info.FnKeyField, fields)", "max(info.FnKeyField, 0)"},
	{"default after a repeated column", "internals.go", "col.position+repeated", "col.position+0*repeated"},
	{"repeated migration", "migrate.go", "s.attempted > db.version", "s.applied > db.version"},
}

var planted = flag.Bool("planted", false, "compile each planted bug, and run TestReplicasAgree on it")

// TestPlantedBugs checks that TestReplicasAgree or a test of the log of rows finds each bug. Without -planted, it only
// checks that they still apply.
func TestPlantedBugs(t *testing.T) {
	t.Parallel()
	for _, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			source := read(t, bug.file)
			if strings.Count(source, bug.old) != 1 {
				t.Fatalf("%s must contain %q once", bug.file, bug.old)
			}
			if !*planted {
				return
			}
			changed, overlay := filepath.Join(t.TempDir(), bug.file), filepath.Join(t.TempDir(), "overlay.json")
			replace, _ := json.Marshal(map[string]any{"Replace": map[string]string{bug.file: changed}})
			for name, text := range map[string]string{changed: strings.Replace(source, bug.old, bug.new, 1),
				overlay: string(replace)} {
				if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			out, _ := exec.Command("go", "test", "-vet=off", "-overlay", overlay, "-failfast",
				"-run", "Agree$|OfALog|OnlyDifferences").CombinedOutput()
			found := regexp.MustCompile(`--- FAIL: (Test\S+).*\n\s*(\w+_test.go.{1,150})`).FindSubmatch(out)
			if found == nil {
				t.Fatalf("not found:\n%s", out)
			}
			t.Logf("%s: %s", found[1], found[2])
		})
	}
}
