package sqlite

import (
	"encoding/hex"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	lib "modernc.org/sqlite/lib"
)

// slowCall is the duration from which a call is logged.
const slowCall = 100 * time.Millisecond

// heavyColumn is the weight that a column adds to each instruction from a value of 8 KiB on.
const heavyColumn = 64

// maxLoggedBytes limits a statement and its plan in the log.
const maxLoggedBytes = 2000

// statementCost is the sum of a statement's executions in one call. It is only logged, and decides no result.
type statementCost struct {
	sql        string
	writes     bool
	executions int64
	steps      int64
	scanned    int64 // rows that full scans have advanced to
	weight     int64
	program    *program // nil under earlier rules
	source     string   // the file and line that ran it
}

// costliest finds the statement that has taken the most steps of a call.
type costliest struct {
	statementCost
	bySQL map[string]statementCost // the first maxCached statements; later ones are compared by single executions
}

// sourceSteps is the cost from which a statement is worth a look at the stack.
const sourceSteps = 10_000

// note records an execution of a statement.
func (c *costliest) note(s *stmt, steps, weight int64) {
	sum, known := c.bySQL[s.sql]
	sum.sql, sum.writes, sum.program, sum.weight = s.sql, s.writes, s.program, max(sum.weight, weight)
	sum.executions++
	sum.steps += steps
	sum.scanned += int64(uint32(lib.Xsqlite3_stmt_status(s.c.tls, s.handle, lib.SQLITE_STMTSTATUS_FULLSCAN_STEP, 1)))
	if sum.steps >= sourceSteps && sum.source == "" {
		const frames = 4 // note, Tx.runOne, Tx.run, and an exported method
		_, file, line, _ := runtime.Caller(frames)
		sum.source = fmt.Sprintf("%s:%d", file, line)
	}
	if c.bySQL == nil {
		c.bySQL = map[string]statementCost{}
	}
	if known || len(c.bySQL) < maxCached {
		c.bySQL[s.sql] = sum
	}
	if sum.steps > c.steps {
		c.statementCost = sum
	}
}

// skipped reports whether a line of the plan is a scan that did not run. The plan of a write lists the scans of foreign
// key checks, which run only after a violation. SQLite does not count the rows of virtual tables.
func (c *statementCost) skipped(line string) bool {
	tableScan := strings.HasPrefix(line, "SCAN ") && !strings.Contains(line, "VIRTUAL TABLE")
	return tableScan && c.writes && c.scanned == 0
}

// logCost logs a call that was slow, or that exceeded the present budget or the program's. It never logs arguments.
func (a *attempt) logCost(r *request, function string, tx *Tx, took time.Duration) {
	db, used := a.db, r.budget-r.steps
	var what string
	switch {
	case r.steps < 0:
		what = "a call has exceeded its budget"
		if column, weight := tx.costliest.program.largestColumn(); weight >= heavyColumn {
			db.warnOfEvent(warnLargeValue, "calls exceed their budget, and a large value in "+column+" multiplies "+
				"their cost; see the log, and delete the value and limit sizes with CHECK, or raise Rules.MaxSteps")
		}
	case r.nextBudget > 0 && used > r.nextBudget:
		what = "a call would exceed the budget of the next application version"
		db.warnOfEvent(warnOverBudget, "the budget of the next application version would reject calls that succeed "+
			"now; see the log, and make them cheaper or raise Rules.MaxSteps before you switch the version")
	case took >= slowCall:
		what = "a call was slow"
	default:
		return
	}
	db.costLimit.Do(func() {
		worst := &tx.costliest.statementCost
		column, _ := worst.program.largestColumn()
		db.rules.Log.Warn("sqlite: "+what, "function", function, "client", hex.EncodeToString(r.client[:]),
			"duration", took, "steps", used, "budget", r.budget, "statement", withoutLiterals(worst.sql),
			"executions", worst.executions, "statement_steps", worst.steps, "scanned_rows", worst.scanned,
			"weight", worst.weight, "largest_column", column, "source", worst.source,
			"plan", a.conn.plan(worst.sql, worst.skipped))
	})
}

// largestColumn names the column that adds the most to the weight of the statement's instructions, and that weight.
func (p *program) largestColumn() (name string, most int64) {
	if p == nil {
		return "", 0
	}
	for _, list := range []struct {
		columns      []*column
		bytesPerStep int64
	}{{p.loaded, valueBytesPerStep}, {p.skipped, skipBytesPerStep}} {
		for _, col := range list.columns {
			if weight := col.largest / list.bytesPerStep; weight > most {
				most, name = weight, col.name
			}
		}
	}
	return name, most
}

// withoutLiterals returns a statement on one line. Its texts and numbers are replaced, in case they are users' data.
func withoutLiterals(sql string) string {
	var b []byte
	for sql != "" && len(b) < maxLoggedBytes {
		n, skip := nextToken(sql)
		switch first := sql[0]; {
		case skip:
			b = append([]byte(strings.TrimRight(string(b), " ")), ' ')
		case first == '\'' || '0' <= first && first <= '9':
			b = append(b, '?')
		default:
			b = append(b, sql[:min(n, maxLoggedBytes)]...)
		}
		sql = sql[n:]
	}
	return strings.TrimSpace(string(b))
}

// plan returns the plan of a statement on one line, without the omitted lines, or nothing after an error.
func (c *conn) plan(sql string, omit func(line string) bool) string {
	if !hasStatement(sql) {
		return ""
	}
	s, err := c.compile(internal, "EXPLAIN QUERY PLAN "+strings.TrimLeft(sql, "; \t\r\n"))
	if s == nil || err != nil {
		return ""
	}
	defer s.release()
	var lines []string
	_, _ = s.run(nil, func(s *stmt) error { // a local fault recurs in the next statement
		detail, err := s.column(3)
		lines = append(lines, string(detail.bytes))
		return err
	})
	plan := strings.Join(slices.DeleteFunc(lines, omit), "; ")
	return plan[:min(len(plan), maxLoggedBytes)]
}
