package sqlite

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/app"
)

var (
	searchSeed   = flag.Uint64("search-seed", 1, "the seed of TestSearchForExpensiveCalls")
	searchTrials = flag.Int("search-trials", 4, "its random trials for each expression")
)

// shapes make values of about n bytes, or numbers of that size, that are hard for some function.
var shapes = []shape{
	{"letters", repeated("", "a", "")}, {"letters, b", repeated("", "a", "b")}, {"b, letters", repeated("", "b", "a")},
	{"accents", repeated("", "é", "")}, {"accents, è", repeated("", "è", "é")}, {"digits", repeated("1", "0", "")},
	{"fraction", repeated("0.", "1", "")}, {"spaces", repeated("", " ", "1")}, {"quotes", repeated("", `'"`+"\x01", "")},
	{"escapes", repeated("", `\u00e9`, "")}, {"pattern", repeated("%", "a", "b")}, {"wildcards", repeated("", "%a", "b")},
	{"glob", repeated("*", "a", "b")}, {"classes", repeated("*", "[a-z]", "b")}, {"class", repeated("*[", "b", "]")},
	{"format", repeated("", "%f", "")}, {"long format", repeated("", "%.99f", "")}, {"width", repeated("", "%*s", "")},
	{"precision", repeated("", "%.*f", "")}, {"date format", repeated("", "%J%V", "")},
	{"date", repeated("2020-01-01 10:00:00.", "1", "")}, {"modifier", repeated("+1.", "0", " days")},
	{"array", repeated("[", "1,", "1]")}, {"reals", repeated("[", "1.5e300,", "1]")},
	{"arrays", repeated("[", "[],", "1]")},
	{"escaped keys", repeated("{", `"\u0061":1,`, `"b":1}`)}, {"path", repeated("$", ".a", "")},
	{"index path", repeated("$", "[0]", "")}, {"last", func(int) any { return "$[#-1]" }},
	{"object", func(n int) any {
		var members []string
		for i := range n/9 + 1 {
			members = append(members, fmt.Sprintf(`"%04x":1`, i))
		}
		return "{" + strings.Join(members, ",") + "}"
	}},
	{"nested", func(n int) any {
		depth := min(n/6, 990)
		return strings.Repeat(`{"a":`, depth) + repeated("[", "1,", "1]")(n-6*depth).(string) + strings.Repeat("}", depth)
	}},
	{"line ends", repeated("", "\\\n", "x")},
	{"blob", func(n int) any { return make([]byte, n) }}, {"number", func(n int) any { return int64(n) * 256 }},
	{"negative", func(n int) any { return -int64(n) }}, {"real", func(n int) any { return 1e300 / float64(n) }},
}

type shape struct {
	name string
	make func(n int) any
}

// hardPairs start the search, because chance rarely finds two values that are hard together.
var hardPairs = [][2]string{{"letters", "pattern"}, {"letters", "glob"}, {"letters", "classes"},
	{"letters", "letters, b"},
	{"accents", "accents, è"}, {"object", "object"}, {"array", "line ends"}, {"object", "line ends"},
	{"nested", "path"}, {"date format", "date"}, {"long format", "real"}}

func repeated(first, middle, last string) func(int) any {
	return func(n int) any { return first + strings.Repeat(middle, max(n/len(middle), 1)) + last }
}

// operands are the three values of a trial, by their shapes and sizes.
type operands [3]struct{ shape, size int }

func (o operands) mutate(r *rand.Rand) operands {
	for i := range o {
		if o[i].size == 0 || r.IntN(3) == 0 {
			o[i].shape = r.IntN(len(shapes))
		}
		if o[i].size == 0 || r.IntN(3) == 0 {
			o[i].size = []int{2, 20, 63, 125, 500, 4000, 20_000, 60_000, 500_000}[r.IntN(9)]
		}
	}
	return o
}

func (o operands) String() (text string) {
	for _, v := range o {
		text += fmt.Sprintf(" [%s %d]", shapes[v.shape].name, v.size)
	}
	return text
}

// searchedStatements uses each allowed function and operator on the columns a, b and c, until the budget ends it.
func searchedStatements() (statements []string) {
	expressions := []string{"a COLLATE NOCASE < a", "a COLLATE RTRIM < a", "a IN (b, c, 1)", "a BETWEEN b AND c",
		"-a", "~a",
		"NOT a", "a LIKE b ESCAPE 'x'", "CAST(a AS REAL)", "CAST(a AS NUMERIC)", "CAST(a AS TEXT)", "CAST(a AS BLOB)",
		"CASE a WHEN b THEN c END", "a || b || c || a", "a IN (SELECT b FROM t WHERE i)", "(SELECT max(a) FROM t) || i",
		"(SELECT count(*) FROM json_each(a))", "(SELECT max(value) FROM json_tree(a))", "?1 = a", "?1 + i",
		"(SELECT max(fullkey || path) FROM json_tree(a))", "(SELECT max(key || path) FROM json_tree(a, b))"}
	for op := range strings.FieldsSeq("|| + - * / % & | << >> < = IS AND OR -> ->>") {
		expressions = append(expressions, "a "+op+" b")
	}
	names := slices.Concat(slices.Sorted(maps.Keys(allowedFunctions)), slices.Sorted(maps.Keys(timeFunctions)))
	for _, name := range names {
		for _, arguments := range []string{"", "a", "a, b", "a, b, c"} {
			call := fmt.Sprintf("%q(%s)", name, arguments)
			expressions = append(expressions, call, call+" OVER (ORDER BY i ROWS BETWEEN 200 PRECEDING AND 200 FOLLOWING)")
		}
	}
	for _, e := range expressions { // OFFSET keeps SQLite from dropping the expression
		statements = append(statements, "SELECT count(x) FROM (SELECT "+e+" AS x FROM n CROSS JOIN t LIMIT -1 OFFSET 0)")
	}
	return append(statements,
		"SELECT count(DISTINCT a || i) FROM n, t", "SELECT a, i FROM n, t ORDER BY a COLLATE NOCASE, i * 7919 % 10007",
		"SELECT count(*) FROM (SELECT a, i FROM n, t ORDER BY i * 7919 % 10007, a LIMIT -1)",
		"SELECT sum(length(c)) FROM n CROSS JOIN t", "SELECT i, a FROM n CROSS JOIN t",
		"SELECT group_concat(a) OVER (ORDER BY i / 2000 GROUPS BETWEEN 1 FOLLOWING AND 1 FOLLOWING) FROM n, t",
		"WITH RECURSIVE r(x) AS (SELECT '' UNION ALL SELECT x || a FROM r, t) SELECT count(*) FROM r",
		"WITH RECURSIVE r(x) AS (SELECT a FROM t UNION SELECT x || x FROM r) SELECT count(*) FROM r",
		"INSERT INTO rows SELECT NULL, a FROM n, t", "INSERT INTO keys SELECT a || (i * 7919 % 10007), b FROM n, t",
		"INSERT INTO keys SELECT 1, a FROM n, t WHERE 1 ON CONFLICT DO UPDATE SET v = v || excluded.v")
}

// largeStatements search, sort and change a table that exceeds SQLite's cache.
var largeStatements = []string{
	"SELECT sum(r) FROM large", "SELECT count(*) FROM large a, large b WHERE (SELECT count(*) FROM large WHERE a.r)",
	"SELECT sum(b.r) FROM large a CROSS JOIN large b ON b.id = a.r", "SELECT sum(r) FROM large INDEXED BY by_key",
	"SELECT count(*) FROM large a WHERE EXISTS (SELECT 1 FROM large WHERE k = a.k)",
	"SELECT count(DISTINCT k || '') FROM large",
	"SELECT count(*) FROM (SELECT k FROM large ORDER BY +k LIMIT -1)", "SELECT r FROM large GROUP BY +k",
	"SELECT count(*) FROM large a CROSS JOIN large b ON a.r = b.r", "UPDATE large SET r = r + 1",
	"UPDATE large SET r = r + 1 WHERE id IN (SELECT i * 100 FROM n LIMIT ?)", "UPDATE large SET k = r WHERE id <= ?",
	"INSERT INTO large SELECT NULL, r, k || 'x' FROM large LIMIT ?", "DELETE FROM large WHERE id <= ?",
	"DELETE FROM large WHERE id IN (SELECT id FROM large ORDER BY k LIMIT ?)",
}

const searchSchema = `CREATE TABLE t (a, b, c); INSERT INTO t VALUES (1, 1, 1);
	CREATE TABLE n (i INTEGER PRIMARY KEY); INSERT INTO n ` + endless + `SELECT i FROM r LIMIT 200000;
	CREATE TABLE rows (id INTEGER PRIMARY KEY, v); CREATE TABLE keys (k PRIMARY KEY, v) WITHOUT ROWID;
	CREATE INDEX by_value ON keys (v); CREATE TABLE large (id INTEGER PRIMARY KEY, r, k)`

const searchRows = `INSERT INTO large ` + endless + `SELECT i, i * 7919 % 400000, printf('%-120d', i * 104729 % 1000003)
	FROM r LIMIT 400000; CREATE INDEX by_key ON large (k)`

// expense is the cost of one update, including its commit.
type expense struct {
	cpu     time.Duration
	written int64
	sql     string
	with    operands
	result  string
}

// searcher runs statements as updates. Its goroutine must be locked to a thread.
type searcher struct {
	replica
	expenses []expense
}

func (s *searcher) usage() (cpu time.Duration, written int64) {
	var now unix.Timespec
	must(s.t, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now))
	text, err := os.ReadFile("/proc/thread-self/io")
	must(s.t, err)
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", new(int64), &written)
	must(s.t, err)
	return time.Duration(now.Nano()), written
}

func (s *searcher) run(steps int64, sql string, args ...any) expense {
	s.rules.Execute = func(tx *Tx, _ app.Record) ([]byte, error) {
		tx.steps = steps
		_, err := tx.Query(sql, args[:min(len(args), strings.Count(sql, "?"))]...)
		if err != nil {
			return nil, Reject([]byte(err.Error()))
		}
		return []byte("accepted"), nil
	}
	cpu, written := s.usage()
	result := s.do("x")
	cpuAfter, writtenAfter := s.usage()
	return expense{cpu: cpuAfter - cpu, written: writtenAfter - written, sql: sql, result: result}
}

func (s *searcher) try(steps int64, sql string, with operands) expense {
	var values []any
	for _, v := range with {
		values = append(values, shapes[v.shape].make(v.size))
	}
	stored := s.run(1e9, "DELETE FROM rows; DELETE FROM keys; UPDATE t SET a = ?, b = ?, c = ?", values...)
	if stored.result != "accepted" {
		s.t.Fatal(stored.result)
	}
	e := s.run(steps, sql, values[0])
	e.with = with
	return e
}

// climb varies the operands with a tenth of the budget, and measures the worst with all of it.
func (s *searcher) climb(r *rand.Rand, sql string) {
	var worst expense
	for trial := range len(hardPairs) + *searchTrials {
		with := worst.with.mutate(r)
		if trial < len(hardPairs) {
			for i, name := range hardPairs[trial] {
				with[i].shape = slices.IndexFunc(shapes, func(s shape) bool { return s.name == name })
				with[i].size = []int{2000, 200}[i]
			}
		}
		if e := s.try(defaultUpdateSteps/10, sql, with); e.cpu > worst.cpu {
			worst = e
		}
	}
	s.expenses = append(s.expenses, s.try(defaultUpdateSteps, sql, worst.with))
}

// TestSearchForExpensiveCalls compares the CPU time of the worst update that it finds with that of an endless loop.
// With -v it shows the worst ones.
//
//make:test-long
func TestSearchForExpensiveCalls(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a minute")
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	rules := script(searchSchema + ";" + searchRows)
	rules.Query = nil
	s, r := &searcher{replica: open(t, rules)}, rand.New(rand.NewPCG(*searchSeed, 0))
	s.do("SELECT 1")
	loop := s.run(defaultUpdateSteps, endless+"SELECT max(i) FROM r")
	for _, sql := range searchedStatements() {
		if valid, _ := s.conn.compile(executing, sql); valid != nil {
			valid.release()
			s.climb(r, sql)
		}
	}
	for _, sql := range largeStatements {
		for rows := 4000; rows > 0; rows -= rows / 10 { // until the update is accepted, and thus commits its pages
			e := s.run(defaultUpdateSteps, sql, rows)
			s.expenses = append(s.expenses, e)
			if e.result == "accepted" || !strings.Contains(sql, "?") {
				break
			}
		}
	}
	t.Logf("%d updates; an endless loop takes %v", len(s.expenses), loop.cpu)
	slowest := s.report(25, func(e expense) int64 { return int64(e.cpu) })
	largest := s.report(5, func(e expense) int64 { return e.written })
	if slowest.cpu > 50*loop.cpu || largest.written > 40<<20 {
		t.Errorf("one update takes %v, and one writes %d MiB", slowest.cpu, largest.written>>20)
	}
}

func (s *searcher) report(count int, by func(expense) int64) expense {
	slices.SortFunc(s.expenses, func(a, b expense) int { return cmp.Compare(by(b), by(a)) })
	for _, e := range s.expenses[:count] {
		sql := strings.NewReplacer("SELECT count(x) FROM (SELECT ", "", " AS x FROM n CROSS JOIN t LIMIT -1 OFFSET 0)", "")
		s.t.Logf("%4d ms %5.1f MiB %.11s: %s%v", e.cpu.Milliseconds(), float64(e.written)/(1<<20), e.result,
			sql.Replace(e.sql), e.with)
	}
	return s.expenses[0]
}
