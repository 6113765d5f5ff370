package sqlite

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"

	lib "modernc.org/sqlite/lib"
)

// statement is a statement of a script, from its first token through its semicolon or the end of the script.
type statement struct {
	sql  string
	at   int    // offset in the script
	verb string // the first token, in upper case
}

// statements splits a script. Only the body of a trigger has semicolons, and it ends with "; END".
func statements(script string) iter.Seq[statement] {
	return func(yield func(statement) bool) {
		var words []string
		at := 0
		for t := range scan(script) {
			if t.comment || t.text == ";" && len(words) == 0 {
				continue
			}
			if len(words) == 0 {
				at = t.at
			}
			if t.text != ";" || inTrigger(words) {
				words = append(words, strings.ToUpper(t.text))
				continue
			}
			if !yield(statement{script[at:t.end()], at, words[0]}) {
				return
			}
			words = words[:0]
		}
		if len(words) > 0 {
			yield(statement{script[at:], at, words[0]})
		}
	}
}

func inTrigger(words []string) bool {
	if len(words) < 3 || words[0] != "CREATE" {
		return false
	}
	temporary := words[1] == "TEMP" || words[1] == "TEMPORARY"
	trigger := words[1] == "TRIGGER" || temporary && words[2] == "TRIGGER"
	return trigger && !slices.Equal(words[len(words)-2:], []string{";", "END"})
}

func (s statement) controlsTransaction() bool {
	return s.verb == "BEGIN" || s.verb == "COMMIT" || s.verb == "END"
}

// words returns the tokens in lower case, without quotes and the final semicolon, separated by spaces.
func (s statement) words() string {
	var words []string
	for word := range tokens(s.sql) {
		words = append(words, strings.ToLower(strings.Trim(word, "'\"`[]")))
	}
	return strings.TrimSuffix(strings.Join(words, " "), " ;")
}

// locate returns the offset in the script of the construct that err refuses, or else of the statement.
func (s statement) locate(err error) int {
	r, ok := errors.AsType[*refusal](err)
	if !ok {
		return s.at
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(r.construct, "the name "), "(")
	for t := range scan(s.sql) {
		if strings.EqualFold(strings.Trim(t.text, "'\"`[]"), name) {
			return s.at + t.at
		}
	}
	return s.at
}

// scriptRun is the execution of a migration's statements.
type scriptRun struct {
	c        *conn
	counters []counter
	cascade  bool // after PRAGMA foreign_keys = ON
	// begun is the number of BEGINs less that of COMMITs. It is -1 in a script that leaves the transaction of its tool.
	begun     int
	lastBegin int // offset
}

// runScript runs the statements of a migration, and then raises the counters of the tables that it has replaced.
func (c *conn) runScript(script string, counters []counter) (err error) {
	if at := strings.IndexByte(script, 0); at >= 0 {
		return errorAt(script, at, errNUL)
	}
	defer func() {
		// The second setting also clears SQLite's count of violations. checkRows decides instead.
		err = cmp.Or(c.set(lib.SQLITE_DBCONFIG_LEGACY_ALTER_TABLE, false), c.exec("PRAGMA defer_foreign_keys = OFF"),
			c.set(lib.SQLITE_DBCONFIG_ENABLE_FKEY, true), err)
	}()
	r := &scriptRun{c: c, counters: counters}
	for s := range statements(script) {
		if at, err := r.execute(s); err != nil {
			return errorAt(script, at, forMigration(err))
		}
	}
	if r.begun > 0 {
		return errorAt(script, r.lastBegin, refuse("BEGIN", "has no COMMIT", "add it, or remove BEGIN"))
	}
	return c.restoreCounters(counters)
}

// execute runs a statement. With an error, it returns the offset of the cause.
func (r *scriptRun) execute(s statement) (at int, err error) {
	c := r.c
	switch {
	case s.controlsTransaction():
		return s.at, r.transaction(s)
	case s.verb == "PRAGMA":
		return s.at, r.pragma(s)
	}
	// DROP TABLE never cascades: the usual way to change a table would delete the rows that refer to it.
	if err := c.set(lib.SQLITE_DBCONFIG_ENABLE_FKEY, r.cascade && s.verb != "DROP"); err != nil {
		return s.at, err
	}
	compiled, err := c.prepare(migrating, s.sql)
	if _, bySQLite := errors.AsType[*sqlError](err); bySQLite {
		return s.at + min(max(int(lib.Xsqlite3_error_offset(c.tls, c.db)), 0), len(s.sql)), err
	}
	if compiled == nil {
		return s.locate(err), err
	}
	_, err = compiled.run(nil, nil)
	compiled.release()
	if err == nil && (s.verb == "DROP" || s.verb == "ALTER") { // later statements may insert rows
		err = c.raiseCounters(r.counters)
	}
	return s.locate(err), err
}

var (
	transactionSyntax = regexp.MustCompile(
		`^(?:begin(?: deferred| immediate| exclusive)?|commit|end)(?: transaction(?: \w+)?)?$`)
	pragmaSyntax = regexp.MustCompile(`^pragma (?:main \. )?(\w+)(?: = (?:- )?(\S+)| \( (?:- )?(\S+) \))?$`)
)

func syntaxError(s statement) error {
	return fmt.Errorf("syntax error in %s; correct it, or end it with a semicolon", s.verb)
}

// transaction checks BEGIN or COMMIT. They have no effect, because the whole migration is atomic.
func (r *scriptRun) transaction(s statement) error {
	if !transactionSyntax.MatchString(s.words()) {
		return syntaxError(s)
	}
	if s.verb == "BEGIN" {
		r.begun, r.lastBegin = r.begun+1, s.at
	} else {
		r.begun--
	}
	switch {
	case r.begun > 1:
		return refuse("BEGIN", "is within another transaction", "remove it, or add the missing COMMIT")
	case r.begun < -1:
		return refuse(s.verb, "has no BEGIN", "remove it")
	}
	return nil
}

// ignoredPragmas cannot change what a migration does. They tune the file or the connection, or only report. Foreign
// keys are always deferred and checked.
var ignoredPragmas = setOf(`analysis_limit application_id auto_vacuum busy_timeout cache_size defer_foreign_keys
	foreign_key_check incremental_vacuum integrity_check journal_mode journal_size_limit locking_mode mmap_size optimize
	page_size quick_check synchronous temp_store user_version wal_autocheckpoint wal_checkpoint`)

var booleans = map[string]bool{
	"on": true, "true": true, "yes": true, "1": true, "off": false, "false": false, "no": false, "0": false,
}

func (r *scriptRun) pragma(s statement) error {
	match := pragmaSyntax.FindStringSubmatch(s.words())
	if match == nil {
		return syntaxError(s)
	}
	name, value := match[1], match[2]+match[3]
	on, valid := booleans[value]
	switch {
	case ignoredPragmas[name], name == "encoding" && (value == "utf-8" || value == "utf8"):
		return nil
	case name != "foreign_keys" && name != "legacy_alter_table":
		return refuse("PRAGMA "+name, "is not supported in a migration",
			"remove it, and get its effect with ordinary statements, such as copying a table")
	case value == "":
		return nil
	case !valid:
		return refuse("PRAGMA "+name, "has the unknown value "+value, "write ON or OFF")
	case name == "legacy_alter_table":
		return r.c.set(lib.SQLITE_DBCONFIG_LEGACY_ALTER_TABLE, on)
	}
	r.cascade = on
	return r.c.exec("PRAGMA defer_foreign_keys = ON")
}

// migrationRemedies replaces the remedies that suit only a function of Rules. A key is a construct or a remedy.
var migrationRemedies = map[string]string{
	"SAVEPOINT":                         "remove it: a migration is atomic",
	"RELEASE":                           "remove it: a migration is atomic",
	"ROLLBACK":                          "use ABORT: any error undoes the whole migration",
	"ANALYZE":                           "remove it, and choose indexes with INDEXED BY",
	"last_insert_rowid()":               "give the row a fixed ID, or select its ID by a unique column",
	"the name sqlite_sequence":          "remove it: a rebuilt table keeps its counter, and inserting an ID raises it",
	"the name pragma_foreign_key_check": "remove it: foreign keys are checked at the end of each migration",

	"let the client send the value, or use a counter": "derive the value from the row's key, or write it with updates",
	"pass Record.Time as an argument, store it as an integer, and format it in Go": "raise the cluster to rules = 9 " +
		"before this application version",
	"use the result of Tx.Exec":                    "count the rows with SELECT",
	"compute the value in Go":                      "write the value with updates",
	"use group_concat(), or encode the JSON in Go": "use group_concat() and json_quote()",
	"use an ordinary one, or a WITH clause":        "remove the word TEMP, and drop the object when it is not needed",
	"use your own tables and names, and pass such a string as an argument": "use your own names, and IF EXISTS " +
		"instead of reading the schema; split such a string with ||",
}

// forMigration gives a refusal a remedy that suits a migration.
func forMigration(err error) error {
	r, ok := errors.AsType[*refusal](err)
	if !ok {
		return err
	}
	context := strings.TrimSuffix(err.Error(), r.Error())
	remedy := cmp.Or(migrationRemedies[r.construct], migrationRemedies[r.remedy], r.remedy)
	return fmt.Errorf("%s%w", context, refuse(r.construct, r.cause, remedy))
}

// counter is the largest ID that a table with AUTOINCREMENT has had. DROP TABLE deletes it.
type counter struct {
	table string
	last  int64
}

func (c *conn) counters() (counters []counter, err error) {
	rows, err := c.rows("SELECT name, seq FROM sqlite_sequence ORDER BY rowid")
	for _, row := range rows {
		last, _ := row[1].(int64)
		counters = append(counters, counter{fmt.Sprint(row[0]), last})
	}
	return counters, err
}

// raiseCounters raises each existing counter to its earlier value.
func (c *conn) raiseCounters(earlier []counter) error {
	for _, e := range earlier {
		err := c.exec("UPDATE sqlite_sequence SET seq = ?2 WHERE name = ?1 COLLATE NOCASE AND seq < ?2", e.table, e.last)
		if err != nil {
			return err
		}
	}
	return nil
}

// restoreCounters is raiseCounters, also for tables that have had no row since they were replaced.
func (c *conn) restoreCounters(earlier []counter) error {
	keyword := func(word string) bool { return strings.EqualFold(word, "AUTOINCREMENT") }
	for _, e := range earlier {
		tables, err := c.rows(`SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE
			AND name NOT IN (SELECT name FROM sqlite_sequence)`, e.table)
		if err == nil && len(tables) > 0 && slices.ContainsFunc(slices.Collect(tokens(tables[0][1].(string))), keyword) {
			err = c.exec("INSERT INTO sqlite_sequence VALUES (?, ?)", tables[0][0], e.last)
		}
		if err != nil {
			return err
		}
	}
	return c.raiseCounters(earlier)
}
