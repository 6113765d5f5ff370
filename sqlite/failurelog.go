package sqlite

import (
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	lib "modernc.org/sqlite/lib"
)

// The text of an error can quote a payload or a stored value, so it is logged only at level debug. Other levels get the
// parts that are known to have none. Results can depend on the texts, which therefore stay as they are.

// describedError is an error with a second text, which has no values.
type describedError struct {
	error
	description string
}

func (e *describedError) Unwrap() error { return e.error }

var (
	quotedText = regexp.MustCompile(`(?s)['"].*['"]`)
	digits     = regexp.MustCompile(`\d+`)
	stackWords = regexp.MustCompile(`0x[0-9a-f]+\??`)
	// Any other violation may have the text of a trigger's RAISE, which is an expression.
	schemaViolation = regexp.MustCompile(`^((deferred )?(UNIQUE|NOT NULL|CHECK|FOREIGN KEY) constraint failed|` +
		`cannot store [A-Z]+ value in )`)
)

// withoutValues returns SQLite's message without the values, which it puts in quotes.
func (e *sqlError) withoutValues() string {
	if e.code == lib.SQLITE_CONSTRAINT && !schemaViolation.MatchString(e.text) {
		return ErrConstraint.Error()
	}
	return quotedText.ReplaceAllString(e.text, "?")
}

// scannerPanic is the panic of a Scanner when it is raised again. It already has its description.
type scannerPanic struct{ error }

// panicError describes a recovered value. The deferred function calls it, so that the stack is that of the panic.
func panicError(p any) error {
	stack, what := debug.Stack(), fmt.Sprintf("a value of type %T", p)
	switch p := p.(type) {
	case scannerPanic:
		return p.error
	case runtime.Error:
		what = digits.ReplaceAllString(p.Error(), "?")
	}
	return &describedError{fmt.Errorf("panic: %v\n\n%s", p, stack),
		fmt.Sprintf("panic: %s\n\n%s", what, stackWords.ReplaceAll(stack, []byte("?")))}
}

// describeFailure returns what is known to be free of values in the error of a function of Rules.
func describeFailure(err error) string {
	for cause := err; ; {
		switch e := cause.(type) {
		case *describedError:
			return e.description
		case *refusal:
			return e.Error()
		case *sqlError:
			return e.withoutValues()
		}
		switch next := errors.Unwrap(cause); {
		case cause == sql.ErrNoRows, cause == errEnded:
			return cause.Error()
		case next == nil:
			return fmt.Sprintf("an error of type %T, whose text is logged at level debug", err)
		default:
			cause = next
		}
	}
}

// logFailure logs the error of a function of Rules.
func (db *DB) logFailure(function string, tx *Tx, failure error) {
	db.logLimit.Do(func() {
		db.rules.Log.Warn("sqlite: "+function+" failed, and changed nothing", "error", describeFailure(failure),
			"last_statement", withoutLiterals(tx.lastSQL))
		db.rules.Log.Debug("sqlite: the whole error, which may quote data", "function", function, "error", failure)
	})
}

// migrationError removes values from the error of a migration. Only SQLite's part of it can have any.
func migrationError(err error) error {
	e, ok := errors.AsType[*sqlError](err)
	if !ok || e.withoutValues() == e.text {
		return err
	}
	return errors.New(strings.Replace(err.Error(), e.text, e.withoutValues(), 1))
}
