package sqlite

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
)

// grammar expands <name> to one of its alternatives, which " | " separates. Many expansions are invalid SQL, or
// violate constraints; those must fail equally, too.
var grammar = map[string]string{
	"t": "t1 | t2 | t3",
	"c": "a | b | c",
	"n": "1 | 2 | 3 | 4 | 5 | 6",
	"v": `<n> | <n> | <n> | <n> | <n> | NULL | 1.0 | -0.0 | 2.5 | 9e999 | '' | 'a' | 'A' | '1' | '1e3' | ` +
		`x'' | x'00ff' | 'a ' | '2020-01-01 10:00:00' | '{"k":1}' | TRUE | -9223372036854775808 | CAST(x'6100ff' AS TEXT) | json('[1]') | ` +
		`<large> | <large>`,
	"large": "printf('%.*c', <n>00, 'x') | zeroblob(<n>000) | '" + strings.Repeat("7", 150) + "'",
	"id":    "NULL | NULL | NULL | <n> | <n>0 | -<n>",
	"e": "<v> | <c> | <c> + <n> | <c> || <v> | abs(<c>) | round(<c> / 3.0, 2) | json_extract(<c>, '$.k') | upper(<c>) | " +
		"<c> LIKE '%x' | replace(<c>, 'x', 'yy')",
	"w": "1 | <c> = <n> | <c> > <v> | a > 0 AND b > 0 | a = <n> OR b = <n> | id % 2 | <c> IN (SELECT <c> FROM <t>)",

	"type": " |  | INTEGER | TEXT | REAL | BLOB | NUMERIC | DATETIME | TEXT COLLATE NOCASE",
	"constraint": " |  |  |  |  | UNIQUE | UNIQUE ON CONFLICT REPLACE | NOT NULL DEFAULT <n> | CHECK (a IS NOT 5) | " +
		"REFERENCES t1 ON DELETE CASCADE | REFERENCES t1 ON DELETE SET NULL | REFERENCES t1 DEFERRABLE INITIALLY DEFERRED",
	"columns": "a <type>, b <type> <constraint>, c <type> <constraint><extra>",
	"extra": " |  |  | , rowid DEFAULT 7 | , oid, _rowid_ | , g AS (<c> || 1) STORED | , g AS (length(<c>)) | " +
		", g AS (json_array(a, b, c)) STORED",
	"table": "(id INTEGER PRIMARY KEY, <columns>) | (id INTEGER PRIMARY KEY AUTOINCREMENT, <columns>) | " +
		"(id INTEGER PRIMARY KEY AUTOINCREMENT, a, b UNIQUE, c) | (id INTEGER PRIMARY KEY DESC, <columns>) | " +
		"(id UNIQUE, <columns>) | (id DEFAULT 0, <columns>, PRIMARY KEY (a DESC, b)) WITHOUT ROWID | " +
		"(id DEFAULT 0, a <keyType>, b <keyType> <constraint>, c, PRIMARY KEY (<key>)) WITHOUT ROWID | " +
		"(id INTEGER PRIMARY KEY, a ANY, b INT, c TEXT) STRICT",
	"keyType": " | REAL | TEXT COLLATE NOCASE | COLLATE RTRIM",
	"key": "a | b DESC | b COLLATE NOCASE, a DESC | a, a COLLATE BINARY, b | " +
		"a COLLATE NOCASE, a COLLATE BINARY, b COLLATE RTRIM, b COLLATE BINARY",
	"event": "INSERT | DELETE | UPDATE | UPDATE OF <c>",
	"ddl": "<index> | <index> | <index> | <trigger> | <trigger> | <add> | <add> | <hazardousDDL> | " +
		"CREATE VIEW v<n> AS SELECT <e> AS x FROM <t> WHERE <w> | DROP INDEX i<n> | DROP TRIGGER r<n> | " +
		"CREATE TABLE u<n> <table> | CREATE TABLE u<n> AS SELECT <e> AS x, <c> FROM <t> | DROP TABLE u<n> | " +
		"ALTER TABLE u<n> RENAME TO u<n> | ALTER TABLE <t> DROP COLUMN d<n> | ALTER TABLE <t> RENAME d<n> TO d<n> | " +
		"ALTER TABLE <t> ALTER <c> DROP NOT NULL | UPDATE <t> SET <c> = <e> | DELETE FROM t1 WHERE <w> | " +
		"CREATE TABLE x <table>; INSERT OR IGNORE INTO x (id, a, b, c) SELECT id, a, b, c FROM t2; DROP TABLE t2; " +
		"ALTER TABLE x RENAME TO t2",
	"index": "CREATE INDEX i<n> ON <t> (<c>) | CREATE INDEX j<n> ON t1 (a); CREATE INDEX k<n> ON t1 (b) | " +
		"CREATE INDEX k<n> ON t2 (b); CREATE INDEX j<n> ON t2 (a) | CREATE UNIQUE INDEX i<n> ON <t> (<c>, id) -- x\n | " +
		"CREATE INDEX i<n> ON <t> (length(<c>) DESC, a) WHERE b > 1 | CREATE UNIQUE INDEX i<n> ON <t> (<c>)",
	"trigger": "CREATE TRIGGER r<n> AFTER <event> ON <t> BEGIN INSERT INTO log VALUES (<v>); END | " +
		"CREATE TRIGGER r<n> BEFORE UPDATE ON <t> WHEN new.a = <n> BEGIN SELECT RAISE(<resolution>, 'no'); END",
	"resolution": "ABORT | FAIL",
	"add": "ALTER TABLE <t> ADD COLUMN d<n> <type> DEFAULT <v> | ALTER TABLE <t> ADD COLUMN d<n> <type> | " +
		"ALTER TABLE <t> ADD COLUMN d<n> AS (json_extract(<c>, '$.k'))",
	"hazardousDDL": "CREATE TABLE u<n> AS SELECT name, rootpage FROM 'sqlite_master' | ANALYZE | " +
		"ALTER TABLE <t> ADD COLUMN d<n> CHECK (random() % 8) | CREATE TABLE u<n> (x DEFAULT (random())) | " +
		"CREATE TABLE u<n> AS SELECT * FROM (SELECT a, a, a, a, a, a FROM t1) | CREATE TEMP TABLE u<n> (x) | " +
		"CREATE TABLE u<n> (rowid, oid, _rowid_) | CREATE VIRTUAL TABLE u<n> USING fts5(x) | " +
		"CREATE TRIGGER r<n> AFTER INSERT ON <t> BEGIN INSERT INTO log VALUES (random()); END",

	"dated": "CREATE TRIGGER dated AFTER <event> ON <t> BEGIN INSERT INTO log VALUES (unixepoch()); END | " +
		"INSERT INTO log VALUES (CURRENT_TIME), (<large>) | CREATE INDEX dated ON <t> (date(<c>))",

	"or":     " |  |  | OR IGNORE | OR REPLACE | OR FAIL",
	"row":    "(<id>, <n>, <v>, <v>) | (<id>, <v>, <n>, <n>) | (<id>, <n>, <n>, <n>)",
	"insert": "INSERT <or> INTO <t> (id, a, b, c) VALUES",
	"write": "<insert> <row> | exec <insert> <row>, <row> | <insert> <row>, <row>, <row> RETURNING * | " +
		"<insert> <row> ON CONFLICT DO UPDATE SET a = <e> | exec UPDATE <or> <t> SET <c> = <e> WHERE <w> | " +
		"DELETE FROM <t> WHERE <w> AND a = <n> RETURNING id | DELETE FROM <t> WHERE id = (SELECT max(id) FROM <t>) | " +
		"INSERT INTO log SELECT <e> FROM <t> WHERE <w> LIMIT 2 | exec INSERT <or> INTO <t> SELECT * FROM <t> | " +
		"INSERT INTO u<n> DEFAULT VALUES RETURNING * | INSERT INTO log VALUES (<n>)",
	"read": "SELECT * FROM <t> WHERE <w> | SELECT id FROM <t> WHERE a > 0 AND b > 0 | SELECT rowid, * FROM log | " +
		"SELECT group_concat(<c>), sum(<c>), avg(<c>) FROM <t> GROUP BY <c> | SELECT * FROM v<n> | " +
		"SELECT x.id, y.id FROM <t> x JOIN <t> y USING (<c>) | SELECT * FROM u<n> | SELECT DISTINCT <e> FROM <t> | " +
		"SELECT id, row_number() OVER (ORDER BY <c>) FROM <t> | SELECT value FROM json_each('[1,2]') | " +
		"SELECT CURRENT_TIMESTAMP, datetime('now', '+<n> days'), julianday(<v>) | SELECT count(*) FROM <t> | " +
		"SELECT group_concat(<c>) OVER (ORDER BY id ROWS 1 PRECEDING) FROM <t> | " +
		"WITH RECURSIVE r(x) AS (SELECT <c> FROM <t> UNION ALL SELECT x || x FROM r LIMIT <n>) SELECT length(x) FROM r | " +
		"SELECT rowid, oid FROM <t> | exec SELECT 1 | columns SELECT * FROM (SELECT a, a, a, a, a, a FROM t1)",
	// These fail, or depend on the connection, without a refusal of their text.
	"risk": "<insert> (9223372036854775807, 1, 2, 3), (NULL, 4, 5, 6) RETURNING id | " +
		"UPDATE <t> SET id = 9223372036854775807 WHERE a = <n> | " +
		"INSERT OR IGNORE INTO <t> (id, b) SELECT 9223372036854775807, b FROM <t> | " +
		"INSERT INTO log <endless> | <endless> | SELECT zeroblob(20000000)",
	"endless": "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i FROM r) SELECT count(*) FROM r",
	"refused": "SELECT random() | INSERT INTO log VALUES (randomblob(4)) | " +
		"SELECT datetime('now', 'localtime') | SELECT last_insert_rowid() | SELECT changes(), total_changes() | " +
		"SELECT pow(2, 0.3) | " +
		"INSERT OR ROLLBACK INTO t1 (id) VALUES (1) | PRAGMA page_count | SELECT * FROM pragma_freelist_count | " +
		"SELECT rootpage FROM sqlite_schema | SELECT count(*) FROM dbstat | SELECT * FROM [prime_state] | " +
		"DELETE FROM sqlite_prime_chunks | SELECT * FROM main.'sqlite_prime_pages' | " +
		"EXPLAIN SELECT * FROM log | ANALYZE | COMMIT | SAVEPOINT s | RELEASE call | ATTACH '' AS x | " +
		"CREATE TEMP TABLE y (x) | DROP TABLE log | ?INSERT INTO log VALUES (<n>)",
	"line": "<write> | <write> | <write> | <write> | <write> | <read> | <read> | <read>",
	"update": "<line> | <line> | <line>\n<line> | <line>\n<line>\n<line>\nsteps | <line>\n<line>\nsteps | " +
		"<line>\n<line> | <write>\nfail | ?<read> | <risk> | <write>\n<risk>\n<line> | ",
}

var nonterminal = regexp.MustCompile(`<[a-zA-Z]+>`)

func expand(r *rand.Rand, text string) string {
	return nonterminal.ReplaceAllStringFunc(text, func(name string) string {
		choices := strings.Split(grammar[name[1:len(name)-1]], " | ")
		return expand(r, choices[r.IntN(len(choices))])
	})
}

// generateMigrations returns scripts of those random statements that Open accepts.
func generateMigrations(r *rand.Rand) ([]string, error) {
	c, err := connectMemory()
	if err != nil {
		return nil, err
	}
	defer c.close()
	scripts := make([]string, 4)
	try := func(version int, sql string) bool {
		err = c.script("SAVEPOINT try")
		accepted := err == nil && c.migrate(sql, nil) == nil && c.checkSchema() == nil
		if accepted {
			scripts[version] += sql + ";\n"
		} else if err == nil {
			err = c.exec("ROLLBACK TO try")
		}
		return accepted || err != nil
	}
	try(0, "CREATE TABLE log (x)")
	for _, table := range []string{"t1", "t2", "t3"} {
		for !try(0, expand(r, fmt.Sprintf("CREATE TABLE %s <table>", table))) {
		}
	}
	for version, count := range []int{8, 3, 3, 3} {
		for range count {
			try(version, expand(r, "<ddl>"))
		}
	}
	for range 3 {
		try(len(scripts)-1, expand(r, "<dated>")) // which needs rules 9
	}
	return scripts, err
}
