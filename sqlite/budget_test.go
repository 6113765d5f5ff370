package sqlite

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// cost returns the steps of a statement as an update, which it undoes, or -1 if they exceed the budget.
func (r replica) cost(sql string, args ...any) (steps int64) {
	r.t.Helper()
	r.inUpdate(func(tx *Tx) error {
		before := tx.steps
		_, err := tx.Query(sql, args...)
		steps = before - tx.steps
		if err == errSteps {
			steps = -1
		} else if err != nil {
			r.t.Errorf("%s: %v", sql, err)
		}
		return Reject(nil)
	})
	return steps
}

// write executes a statement as an update, and returns its result.
func (r replica) write(sql string, args ...any) string {
	r.t.Helper()
	return r.inUpdate(func(tx *Tx) error {
		_, err := tx.Exec(sql, args...)
		return err
	})
}

func (r replica) warning(kind warningKind) string {
	for _, w := range r.Report().Warnings {
		if w.Kind == string(kind) {
			return w.Text
		}
	}
	return ""
}

func logged(rules Rules) (Rules, *bytes.Buffer) {
	log := &bytes.Buffer{}
	rules.Log = slog.New(slog.NewTextHandler(log, nil))
	return rules, log
}

const notesTable = `CREATE TABLE notes (id INTEGER PRIMARY KEY, owner INTEGER, body TEXT, expires INTEGER);
	CREATE INDEX by_owner ON notes (owner);
	INSERT INTO notes ` + endless + `SELECT i, i % 10, printf('%0200d', i), i FROM r LIMIT 100`

// The prices are part of rules 9. Never change the expected values of a released version.
func TestPrices(t *testing.T) {
	t.Parallel()
	db := open(t, script(notesTable))
	long := strings.Repeat("1", 1000)
	var got []string
	for _, sql := range []string{
		"SELECT 1", "SELECT count(*) FROM notes", "SELECT * FROM notes WHERE owner = 3", "SELECT ? < body FROM notes",
		"SELECT id FROM notes ORDER BY body DESC", "SELECT count(*) FROM notes WHERE body LIKE ?",
		"SELECT replace(body, '0', 'ab'), length(body), typeof(body) FROM notes", "SELECT printf('%d', id) FROM notes",
		"SELECT json_patch('{}', json_object('a', ?)) ->> 'a'", "SELECT value FROM json_each('[1,2,' || ? || ']')",
		"SELECT group_concat(body) OVER (ROWS 5 PRECEDING) FROM notes", "SELECT date(expires, 'unixepoch') FROM notes",
		"WITH RECURSIVE r(x) AS (SELECT '' UNION ALL SELECT x || 'abcdefgh' FROM r LIMIT 200) SELECT count(*) FROM r",
		"INSERT INTO notes (owner, body) VALUES (1, ?)", "UPDATE notes SET expires = 0", "UPDATE notes SET owner = id",
		"DELETE FROM notes",
	} {
		got = append(got, fmt.Sprint(db.cost(sql, []any{long}[:strings.Count(sql, "?")]...)))
	}
	const want = "44 253 648 5402 5995 632144 6581 1947 4643 379 37232 1750 34620 1295 19579 85800 33236"
	if strings.Join(got, " ") != want {
		t.Errorf("got the prices %q, want %q", strings.Join(got, " "), want)
	}
}

// Each of these statements takes few instructions, and much time or many bytes.
func TestArgumentsAndValuesAreCharged(t *testing.T) {
	t.Parallel()
	db := open(t, script(notesTable))
	a := func(n int) string { return strings.Repeat("a", n) }
	for range 4 {
		if result := db.write("INSERT INTO notes (body) VALUES (?)", a(60_000)); result != "done" {
			t.Fatal(result)
		}
	}
	const twice = " FROM notes a, notes b"
	for _, c := range []struct {
		sql string
		arg any
	}{
		{"SELECT count(*) FROM notes WHERE body LIKE ?", "%" + a(1000) + "b"},
		{"SELECT count(*) FROM notes WHERE body GLOB ?", "*" + a(1000) + "b"},
		{"SELECT max(instr(body, ?)) FROM notes", a(5000) + "b"},
		{"SELECT max(trim(body, ?)) FROM notes", strings.Repeat("b", 1000) + "a"},
		{"SELECT count(a.body || b.body || ?)" + twice, ""},
		{"SELECT count(hex(zeroblob(? + id))) FROM notes", 1_000_000},
		{"SELECT count(printf('%*d', ?, id)) FROM notes", -1_000_000},
		{"SELECT json_patch('{}', ?)", "{" + strings.Repeat(`"a":1,`, 9000) + `"b":1}`},
		{"SELECT count(*) FROM notes, json_each(? || iif(owner, '', ''))", "[" + strings.Repeat(" ", 90_000) + "]"},
		{"UPDATE notes SET body = ?", a(60_000)},
		{"WITH RECURSIVE r(x) AS (SELECT '' UNION ALL SELECT x || ? FROM r LIMIT 5000) SELECT count(*) FROM r",
			a(100)},
		{"INSERT INTO notes (owner) " + endless + "SELECT i * 7919 % 10007 FROM r LIMIT ?", 5000},
	} {
		if steps := db.cost(c.sql, c.arg); steps >= 0 {
			t.Errorf("%s takes only %d steps", c.sql, steps)
		}
	}
}

// The default budget allows for ordinary bulk work, whatever another client has stored in another column or row.
func TestOrdinaryCallsFitTheBudget(t *testing.T) {
	t.Parallel()
	db := open(t, script(notesTable+"00"))
	db.write("INSERT INTO notes (body) VALUES (?)", strings.Repeat("a", 60_000))
	rows := "[" + strings.Repeat(`{"owner":7,"body":"a note of ordinary length, in JSON"},`, 1000) + "{}]"
	for sql, arg := range map[string]any{
		"INSERT INTO notes (owner, body) SELECT value ->> 'owner', value ->> 'body' FROM json_each(?)": rows,
		"SELECT count(*) FROM notes WHERE owner < ?":                                                   100,
		"SELECT count(*) FROM notes WHERE body LIKE ?":                                                 "%aaa%",
		"SELECT * FROM notes WHERE id > ? ORDER BY id LIMIT 100":                                       9950,
		"DELETE FROM notes WHERE id IN (SELECT id FROM notes LIMIT ?)":                                 1000,
	} {
		if db.cost(sql, arg) < 0 {
			t.Errorf("%s exceeds the budget", sql)
		}
	}
}

func TestDeletingALargeValueRestoresThePrice(t *testing.T) {
	t.Parallel()
	db := open(t, script(notesTable))
	const read = "SELECT max(body) FROM notes"
	before := db.cost(read)
	db.write("INSERT INTO notes (id, body) VALUES (101, ?)", strings.Repeat("a", 60_000))
	db = db.restart()
	during := db.cost(read)
	db.write("DELETE FROM notes WHERE id = 101")
	if after := db.cost(read); during < 100*before || after != before {
		t.Errorf("the statement takes %d steps, then %d, and %d after the deletion", before, during, after)
	}
}

func TestLargeValueThatFailsOtherCallsIsReported(t *testing.T) {
	t.Parallel()
	db := open(t, script(notesTable))
	const read = "SELECT max(body) FROM notes WHERE id <= 100 AND body > ?"
	large := strings.Repeat("0", 1_000_000)
	if db.write(read, large) != "rejected" || db.write(endlessQuery) != "rejected" || db.write(read, "") != "done" {
		t.Fatal("only the expensive calls must be rejected")
	}
	db.write("INSERT INTO notes (body) VALUES (?)", large[:300_000])
	db.expectReport("version 0, schema 0")
	if got := db.write(read, ""); got != "rejected" || !strings.Contains(db.warning(warnLargeValue), "notes.body") {
		t.Errorf("got %q, and the warnings %v", got, db.Report().Warnings)
	}
}

func TestSearchIsBoundedByMaxSteps(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE notes (id INTEGER PRIMARY KEY, body TEXT NOT NULL)"))
	for range 20 {
		db.write("INSERT INTO notes (body) VALUES (?)", strings.Repeat("a", 60_000))
	}
	const search = "SELECT count(*) FROM notes WHERE body LIKE '%' || ? || '%'"
	if ordinary, hard := db.cost(search, "aaa"), db.cost(search, strings.Repeat("a", 999)+"b"); ordinary < 0 || hard >= 0 {
		t.Errorf("an ordinary search takes %d steps, and the worst one %d", ordinary, hard)
	}
}

func TestSearchPatternIsBounded(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE notes (body TEXT NOT NULL)"))
	db.write("INSERT INTO notes VALUES (?)", strings.Repeat("a", 60_000))
	search := "?SELECT count(*) FROM notes WHERE body LIKE '%" + strings.Repeat("a", 30_000) + "b%'"
	if result, _ := db.QueryFrom([32]byte{}, []byte(search)); string(result) != "rejected" {
		t.Errorf("the query has returned %q", result)
	}
}

func TestWritesOfACallAreBounded(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE items (id INTEGER PRIMARY KEY, owner BLOB NOT NULL, label TEXT NOT NULL);"+
		"INSERT INTO items "+endless+"SELECT i, zeroblob(32), '' FROM r LIMIT 6000"))
	const label = "UPDATE items SET label = ? WHERE owner = ?"
	small, large := db.write(label, "small", [32]byte{}), db.write(label, strings.Repeat("x", 60_000), [32]byte{})
	wal, err := os.Stat(db.path + "-wal")
	must(t, err)
	if small != "done" || large != "rejected" || wal.Size() > 16<<20 {
		t.Errorf("the results are %q and %q, and the WAL has %d MiB", small, large, wal.Size()>>20)
	}
}

func TestBatchWorkIsLinear(t *testing.T) {
	t.Parallel()
	for _, protocol := range []int{8, 9} {
		rules := script("CREATE TABLE t (x); CREATE TABLE full (id INTEGER PRIMARY KEY AUTOINCREMENT, x UNIQUE)")
		rules.MaxSteps, rules.Query = 5000, nil
		execute, calls := rules.Execute, 0
		rules.Execute = func(tx *Tx, r app.Record) ([]byte, error) { calls++; return execute(tx, r) }
		db := open(t, rules)
		batch := []string{"exec INSERT INTO t VALUES (1)", "INSERT INTO t " + endless + "SELECT i FROM r"}
		want := "1 | rejected"
		if protocol == 9 {
			db.do("INSERT INTO full VALUES (1, 1)", "INSERT OR IGNORE INTO full VALUES (9223372036854775807, 1)")
			batch, want, calls = append(batch, "INSERT OR IGNORE INTO full (x) VALUES (2)"), want+" | rejected", 0
		}
		batch, want = append(append(batch, batch...), "SELECT count(*) FROM t"), want+" | "+want+" | 2"
		if got := db.doUnder(protocol, batch...); got != want || calls != len(batch) {
			t.Errorf("rules %d: %d updates have taken %d calls, and returned %q", protocol, len(batch), calls, got)
		}
	}
}

func TestQueryAndExecuteShareTheBudget(t *testing.T) {
	t.Parallel()
	const sql = endless + "SELECT max(i) FROM (SELECT i FROM r LIMIT 100)"
	rules := script(oneTable)
	rules.MaxSteps = open(t, rules).cost(sql) * 3 / 2
	open(t, rules).expect("100", sql)
	rules.Query = func(tx *Tx, _ [32]byte, _ []byte) ([]byte, bool, error) {
		_, err := tx.Exec(sql)
		return nil, false, err
	}
	open(t, rules).expect("rejected", sql)
}

func TestCountOfExecDoesNotDependOnTheBatch(t *testing.T) {
	t.Parallel()
	db := open(t, script(oneTable))
	for _, sql := range []string{"DROP TABLE IF EXISTS scratch", "; /**/ drop index if exists i", "REINDEX NOCASE"} {
		db.expect("1 | error: "+errSchemaChange.Error(), "exec INSERT INTO t (x) VALUES (NULL)", "exec "+sql)
	}
}

func TestStepsAfterRestore(t *testing.T) {
	t.Parallel()
	long := "'" + strings.Repeat("d", 300) + "'"
	a := open(t, script(`CREATE TABLE t (id INTEGER PRIMARY KEY, a REAL, c); CREATE INDEX i ON t (length(c), a);
		CREATE TABLE short (a); INSERT INTO short VALUES (1); ALTER TABLE short ADD b DEFAULT `+long+`;
		CREATE TABLE copy (a, b DEFAULT `+long+`)`))
	a.do("INSERT INTO t VALUES (1, 5, 1)")
	b := open(t, a.rules)
	must(t, b.Restore(bytes.NewReader(a.dump())))
	for _, update := range []string{"UPDATE t SET c = 2\nsteps", "INSERT INTO copy SELECT * FROM short\nsteps"} {
		if x, y := a.do(update), b.do(update); x != y || !bytes.Equal(a.dump(), b.dump()) {
			t.Errorf("%q: the original has %q steps left, and the restored database %q", update, x, y)
		}
	}
}

// budget returns the budget of an update without a payload.
func (r replica) budget(protocol int) int64 {
	r.t.Helper()
	steps, err := strconv.ParseInt(r.doUnder(protocol, "steps"), 10, 64)
	must(r.t, err)
	if protocol >= 9 {
		steps -= stepsPerPayloadByte * int64(len("steps"))
	}
	return steps
}

func TestAnotherMaxStepsIsNoticed(t *testing.T) {
	t.Parallel()
	rules := script(oneTable)
	rules.MaxSteps = 5000
	db := open(t, rules)
	db.do("SELECT 1")
	db.rules.MaxSteps, db.rules.Migrations = 500_000, []string{oneTable, ""}
	db = db.restart()
	if got := db.budget(9); got != 5000 || !strings.Contains(db.warning(warnOldBudget), "add 0: 5000") {
		t.Errorf("before the version switch, the budget is %d, with the warning %q", got, db.warning(warnOldBudget))
	}
	db.rules.EarlierSteps = map[int]int64{0: 5000}
	db = db.restart()
	replaying := open(t, db.rules)
	replaying.do("SELECT 1")
	if !bytes.Equal(replaying.dump(), db.dump()) || db.warning(warnOldBudget) != "" {
		t.Errorf("with EarlierSteps, a replay has the budget %d", replaying.budget(9))
	}
	must(t, db.Version(1, 2))
	if got := db.budget(9); got != 500_000 || db.warning(warnOldBudget) != "" {
		t.Errorf("after the version switch, the budget is %d", got)
	}
}

func TestConvertedDatabaseAdoptsTheBudgetWithAVersion(t *testing.T) {
	t.Parallel()
	rules, log := logged(script(notesTable, ""))
	db := open(t, rules)
	const large = "SELECT length(hex(zeroblob(8000000))) + length(hex(zeroblob(8000000)))"
	if db.budget(8) != 50_000_000 || db.doUnder(8, large) != "32000000" || len(db.Report().Warnings) > 0 {
		t.Fatalf("under rules 8, the budget is %d, with the warnings %v", db.budget(8), db.Report().Warnings)
	}
	if db.budget(9) != 1_000_000_000 || db.warning(warnOldBudget) == "" || db.warning(warnOverBudget) != "" {
		t.Fatalf("after the switch, the budget is %d, with the warnings %v", db.budget(9), db.Report().Warnings)
	}
	db.expect("32000000", large)
	if db.warning(warnOverBudget) == "" || !strings.Contains(log.String(), "would exceed the budget of the next") {
		t.Errorf("the call was not reported: %s", log)
	}
	must(t, db.Version(1, 5))
	db.expect("rejected", large)
	if db.budget(9) != 1_000_000 || db.warning(warnOldBudget) != "" {
		t.Errorf("in the next version, the budget is %d, with the warnings %v", db.budget(9), db.Report().Warnings)
	}
}

func TestExpensiveCallIsLoggedWithoutArguments(t *testing.T) {
	t.Parallel()
	rules, log := logged(script(notesTable))
	db := open(t, rules)
	db.write("UPDATE notes SET body = ? WHERE id = 1", strings.Repeat("secret", 10_000))
	db.write("SELECT 1; SELECT count(*) FROM notes a, notes b\n\tWHERE a.body || ? > b.body || 'secret'", "secret")
	for _, want := range []string{"a call has exceeded its budget", "function=Execute", "client=0100", "budget=1000002",
		`statement="SELECT count(*) FROM notes a, notes b WHERE a.body || ? > b.body || ?"`, `plan="SCAN a; SCAN b"`,
		"largest_column=notes.body", "budget_test.go:"} {
		if !strings.Contains(log.String(), want) || strings.Contains(log.String(), "secret") {
			t.Fatalf("the log must have %q, and no argument:\n%s", want, log)
		}
	}
}

func TestPanicRejectsOneUpdate(t *testing.T) {
	t.Parallel()
	for _, protocol := range []int{8, 9} {
		rules, log := logged(script(oneTable))
		execute := rules.Execute
		rules.Execute = func(tx *Tx, r app.Record) ([]byte, error) {
			result, err := execute(tx, r)
			return result[:1], err // panics without a result
		}
		rules.Advance = func(tx *Tx, _ int64) error { panic(tx.QueryRow("DELETE FROM t")) }
		db := open(t, rules)
		got := db.doUnder(protocol, "exec INSERT INTO t VALUES (1, 1)", "INSERT INTO t VALUES (2, 2)\nfail",
			"SELECT max(x) FROM t")
		if got != "1 | rejected | 1" || db.warning(warnPanic) == "" || db.warning(warnAdvance) == "" {
			t.Errorf("rules %d: got %q, and the warnings %v", protocol, got, db.Report().Warnings)
		}
		if !strings.Contains(log.String(), "slice bounds out of range") || !strings.Contains(log.String(), "budget_test.go") {
			t.Errorf("the log lacks the panic or its stack:\n%s", log)
		}
	}
}

// The manual of 1.9.0 has this schema and this statement.
func TestDocumentedAdvanceFitsTheBudget(t *testing.T) {
	t.Parallel()
	rules := script(`CREATE TABLE names (name TEXT PRIMARY KEY, owner BLOB NOT NULL, expires INTEGER NOT NULL);
		CREATE INDEX names_by_owner ON names (owner, name); CREATE INDEX names_by_expiry ON names (expires, name);
		INSERT INTO names ` + endless + `SELECT printf('%0253d', i), zeroblob(32), -(i * 7919 % 10007) FROM r LIMIT 1500`)
	rules.Advance = func(tx *Tx, now int64) error {
		_, err := tx.Exec(`DELETE FROM names WHERE name IN
			(SELECT name FROM names WHERE expires <= ? ORDER BY expires, name LIMIT 1000)`, now)
		return err
	}
	open(t, rules).expect("500", "SELECT count(*) FROM names")
}

// The package comment has these figures.
func TestDocumentedWorkFitsTheBudget(t *testing.T) {
	t.Parallel()
	db := open(t, script(`CREATE TABLE t (id INTEGER PRIMARY KEY, k, v); CREATE INDEX by_key ON t (k);
		INSERT INTO t `+endless+`SELECT i, i, 0 FROM r LIMIT 30000`))
	for _, sql := range []string{
		"SELECT sum(v) FROM t INDEXED BY by_key",
		"UPDATE t SET v = 1 WHERE id <= 6000",
		"INSERT INTO t (k) SELECT id * 7919 % 30000 FROM t LIMIT 1800",
		"INSERT INTO t (k, v) SELECT 0, zeroblob(3000) FROM t LIMIT 600",
	} {
		if db.cost(sql) < 0 {
			t.Errorf("%s exceeds the budget", sql)
		}
	}
}
