package sqlite

import (
	"errors"
	"fmt"
	"iter"
	"strings"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// ErrRefused is wrapped by the error of a statement that could make replicas differ, or that exceeds a limit.
var ErrRefused = errors.New("SQL refused")

// refusal wraps ErrRefused. forMigration may replace its remedy.
type refusal struct{ construct, cause, remedy string }

func refuse(construct, cause, remedy string) error { return &refusal{construct, cause, remedy} }

func (r *refusal) Unwrap() error { return ErrRefused }
func (r *refusal) Error() string {
	return fmt.Sprintf("%v: %s %s; %s", ErrRefused, r.construct, r.cause, r.remedy)
}

// role says who has written a statement, and thereby what it may do.
type role uint8

const (
	internal  role = iota // this package
	executing             // a function of Rules
	migrating
	restoring // a snapshot
	roles
)

// The limits of one call of a function of Rules.
const (
	maxValueBytes = 16 << 20
	maxReadBytes  = 64 << 20
)

// These refusals fail the call, even if it ignores them.
var (
	errSteps = refuse("the call", "has exceeded Rules.MaxSteps",
		"add an index, or divide the work among updates with LIMIT")
	errLastRowID = refuse("row ID 9223372036854775807", "leaves no next ID, so SQLite would choose random ones",
		"use smaller IDs, or a table WITHOUT ROWID")
	errReadBytes = refuse("the call", "has read more than 64 MiB of rows", "read fewer with LIMIT")
)

var errDeferredKey = &sqlError{lib.SQLITE_CONSTRAINT, "deferred FOREIGN KEY constraint failed", ErrConstraint}

func setOf(words string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(words) {
		set[word] = true
	}
	return set
}

// The results of allowedFunctions depend only on their arguments. Stored schemas use them, so never remove one.
var (
	allowedFunctions = setOf(`
		abs ceil ceiling char coalesce concat concat_ws floor format glob hex if ifnull iif instr length like
		likelihood likely lower ltrim max min nullif octet_length printf quote replace round rtrim sign soundex substr
		substring trim trunc typeof unhex unicode unistr unistr_quote unlikely upper zeroblob
		avg count group_concat string_agg sum total
		cume_dist dense_rank first_value lag last_value lead nth_value ntile percent_rank rank row_number
		-> ->> json json_array json_array_insert json_array_length json_error_position json_extract json_insert
		json_object json_patch json_quote json_remove json_replace json_set json_type json_valid`)
	// These also see whether a text argument comes from another JSON function. A stored value has lost that subtype.
	subtypeFunctions = setOf(`json_array json_array_insert json_insert json_object json_quote json_replace json_set`)
	// SQLite applies its limit on values to these only at the end, and runs out of memory at 2 GiB on all replicas.
	unboundedFunctions = setOf(`json_group_array json_group_object json_pretty`)
	timeFunctions      = setOf(`current_date current_time current_timestamp date datetime julianday strftime time
		timediff unixepoch`)
	mathFunctions = setOf(`acos acosh asin asinh atan atan2 atanh cos cosh degrees exp ln log log10 log2 mod pi pow
		power radians sin sinh sqrt tan tanh`)
)

func (c *conn) checkFunction(name string) error {
	construct := name + "()"
	if strings.HasPrefix(name, "current_") {
		construct = strings.ToUpper(name)
	}
	switch {
	case allowedFunctions[name], timeFunctions[name] && !c.legacy:
		return nil
	case timeFunctions[name]:
		return refuse(construct, "can read the replica's clock or time zone",
			"pass Record.Time as an argument, store it as an integer, and format it in Go")
	case mathFunctions[name]:
		return refuse(construct, "can round differently on another processor", "use integer arithmetic")
	case unboundedFunctions[name]:
		return refuse(construct, "has no limit on its memory", "use group_concat(), or encode the JSON in Go")
	case name == "random" || name == "randomblob":
		return refuse(construct, "differs between replicas", "let the client send the value, or use a counter")
	case name == "last_insert_rowid":
		return refuse(construct, "depends on the replica's connection", "use INSERT ... RETURNING")
	case name == "changes" || name == "total_changes":
		return refuse(construct, "depends on the replica's connection", "use the result of Tx.Exec")
	}
	return refuse(construct, "is not known to give the same result on all replicas", "compute the value in Go")
}

func onAuthorize(_ *libc.TLS, db uintptr, action int32, first, second, database, _ uintptr) int32 {
	c := connOf(db)
	if c.role == internal {
		return lib.SQLITE_OK
	}
	c.notice(action, libc.GoString(first), libc.GoString(second))
	err := c.authorize(c.role, action, libc.GoString(first), libc.GoString(second), libc.GoString(database))
	if err == nil {
		return lib.SQLITE_OK
	}
	if c.refusal == nil {
		c.refusal = err
	}
	return lib.SQLITE_DENY
}

// notice records what the budget, the log of rows and checkTimeZone need to know about an action.
func (c *conn) notice(action int32, first, second string) {
	switch action {
	case lib.SQLITE_RECURSIVE:
		c.recursive = true
	case lib.SQLITE_FUNCTION:
		c.sawTimeFunction = c.sawTimeFunction || timeFunctions[strings.ToLower(second)]
	case lib.SQLITE_ALTER_TABLE:
		first = second
		fallthrough
	case lib.SQLITE_DROP_TABLE:
		if c.role == migrating && c.log.active() {
			c.log.void(first)
		}
		fallthrough
	case lib.SQLITE_INSERT, lib.SQLITE_UPDATE, lib.SQLITE_DELETE, lib.SQLITE_CREATE_TABLE:
		if c.role == migrating {
			c.changed[strings.ToLower(first)] = true
		}
	}
}

// authorize decides on one action of a statement. Schema changes use SQLite's own tables and functions, so only
// checkText can tell whether their author has named one.
func (c *conn) authorize(r role, action int32, first, second, database string) error {
	switch action {
	case lib.SQLITE_FUNCTION:
		if r == migrating && strings.HasPrefix(second, "sqlite_") {
			return nil
		}
		name := strings.ToLower(second)
		if r == restoring && subtypeFunctions[name] { // views and triggers are compiled in other roles
			return refuse(name+"() in a table or an index", "can give another result after a restore",
				"compute the value in the statement that writes the row")
		}
		return c.checkFunction(name)
	case lib.SQLITE_SELECT:
		if r == restoring {
			return errors.New("its schema has a SELECT statement")
		}
		return nil
	case lib.SQLITE_READ, lib.SQLITE_UPDATE, lib.SQLITE_DELETE, lib.SQLITE_RECURSIVE:
		return nil
	case lib.SQLITE_INSERT:
		if database == "temp" { // also precedes the creation of any temporary object
			return errTemporary
		}
		return nil
	case lib.SQLITE_CREATE_TABLE, lib.SQLITE_CREATE_INDEX, lib.SQLITE_CREATE_VIEW, lib.SQLITE_CREATE_TRIGGER,
		lib.SQLITE_DROP_TABLE, lib.SQLITE_DROP_INDEX, lib.SQLITE_DROP_VIEW, lib.SQLITE_DROP_TRIGGER,
		lib.SQLITE_ALTER_TABLE, lib.SQLITE_REINDEX:
		if r == executing {
			return errSchemaChange
		}
		return nil
	case lib.SQLITE_CREATE_TEMP_TABLE, lib.SQLITE_CREATE_TEMP_INDEX, lib.SQLITE_CREATE_TEMP_VIEW,
		lib.SQLITE_CREATE_TEMP_TRIGGER:
		return errTemporary
	case lib.SQLITE_CREATE_VTABLE:
		return refuse("CREATE VIRTUAL TABLE", "keeps state that a snapshot cannot copy", "use an ordinary table")
	case lib.SQLITE_PRAGMA:
		if r == migrating && first == "quick_check" { // by ALTER TABLE
			return nil
		}
	}
	return refuse(fmt.Sprint("action ", action, " of SQLite's authorizer"), "is not supported", "remove it")
}

var errTemporary = refuse("a TEMP table, index, view or trigger", "is lost in a restart",
	"use an ordinary one, or a WITH clause")

var errSchemaChange = refuse("CREATE, ALTER, DROP or REINDEX", "changes the schema", "append it to Rules.Migrations")

var executingVerbs = setOf("select values with insert replace update delete")

// checkVerb refuses a change of the schema that has nothing to do, about which SQLite does not ask the authorizer.
func checkVerb(sql string) error {
	for token := range tokens(sql) {
		if executingVerbs[strings.ToLower(token)] {
			return nil
		}
		if token != ";" {
			break
		}
	}
	return errSchemaChange
}

// checkStatement checks the first word of a statement.
func checkStatement(word string) error {
	switch word = strings.ToUpper(word); word {
	case "BEGIN", "COMMIT", "END", "SAVEPOINT", "RELEASE":
		return refuse(word, "would interfere with the transaction of the update", "return an error to undo an update")
	case "PRAGMA":
		return refuse(word, "depends on the replica's file or connection", "remove it: foreign keys are enforced")
	case "ATTACH", "DETACH":
		return refuse(word, "uses a database that is not replicated", "keep all tables in this one")
	case "ANALYZE":
		return refuse(word, "makes plans depend on the replica's statistics", "choose an index with INDEXED BY")
	case "VACUUM":
		return refuse(word, "can change row IDs", "remove it: free pages are reused")
	case "EXPLAIN":
		return refuse(word, "shows the layout of the replica's file", "run it in the sqlite3 shell")
	}
	return nil
}

// checkText checks the first statement of sql for what the authorizer does not see. It may check later ones, too.
func checkText(sql string) error {
	if strings.Contains(sql, "\x00") {
		return refuse("a NUL byte", "ends the SQL early", "pass the value as an argument")
	}
	first, trigger := true, false
	for token := range tokens(sql) {
		if token == ";" && !first && !trigger { // only the body of a trigger has semicolons
			break
		}
		trigger = trigger || strings.EqualFold(token, "TRIGGER")
		if first && token != ";" {
			if err := checkStatement(token); err != nil {
				return err
			}
			first = false
		}
		// SQLite accepts even a string as a name.
		name := strings.ToLower(strings.Trim(token, "'\"`[]"))
		switch {
		case strings.EqualFold(token, "ROLLBACK"):
			return refuse("ROLLBACK", "would undo other updates", "use ABORT, or return an error to undo an update")
		case strings.HasPrefix(name, "sqlite_"), strings.HasPrefix(name, "pragma_"), name == "dbstat", name == stateTable:
			return refuse("the name "+name, "is reserved for data that differs between replicas",
				"use your own tables and names, and pass such a string as an argument")
		case len(token) > 1 && token[0] == '$' && token[1] >= '0' && token[1] <= '9':
			return refuse("the parameter "+token, "is a name in SQLite, and not a position", "write ?"+token[1:])
		}
	}
	return nil
}

func hasStatement(sql string) bool {
	for token := range tokens(sql) {
		if token != ";" {
			return true
		}
	}
	return false
}

// tokens yields the words, quoted texts and other characters of sql, without spaces and comments. A doubled quote
// divides a text into two.
func tokens(sql string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for sql != "" {
			n, skip := nextToken(sql)
			if !skip && !yield(sql[:n]) {
				return
			}
			sql = sql[n:]
		}
	}
}

func nextToken(sql string) (n int, skip bool) {
	through := func(from int, end string) int {
		if i := strings.Index(sql[from:], end); i >= 0 {
			return from + i + len(end)
		}
		return len(sql)
	}
	switch c := sql[0]; {
	case c <= ' ':
		return 1, true
	case strings.HasPrefix(sql, "\xef\xbb\xbf"): // SQLite takes a byte order mark for a space
		return 3, true
	case strings.HasPrefix(sql, "--"):
		return through(2, "\n"), true
	case strings.HasPrefix(sql, "/*"):
		return through(2, "*/"), true
	case c == '\'' || c == '"' || c == '`':
		return through(1, sql[:1]), false
	case c == '[':
		return through(1, "]"), false
	case c == '?': // "?1from" has two tokens
		return len(sql) - len(strings.TrimLeft(sql[1:], "0123456789")), false
	case c == '$' || c == '@' || c == ':' || c == '#':
		n = 1 + wordLength(sql[1:])
		for strings.HasPrefix(sql[n:], "::") {
			n += 2 + wordLength(sql[n+2:])
		}
		if n > 1 && strings.HasPrefix(sql[n:], "(") { // a Tcl variable, whose suffix may contain quotes
			return through(n, ")"), false
		}
		return n, false
	}
	return max(wordLength(sql), 1), false
}

func wordLength(s string) int {
	for i := range len(s) {
		c := s[i]
		if c < 0x80 && c != '_' && c != '$' && (c < '0' || c > '9') && (c|0x20 < 'a' || c|0x20 > 'z') {
			return i
		}
	}
	return len(s)
}
