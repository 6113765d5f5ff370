package sqlite

import (
	"encoding/hex"
	"fmt"
	"runtime"
	"strings"
	"time"
)

// slowCall is the duration from which a call is logged.
const slowCall = 100 * time.Millisecond

// maxLoggedBytes limits a statement and its plan in the log.
const maxLoggedBytes = 2000

// costliest is the run of a statement that has taken the most steps of a call.
type costliest struct {
	sql     string
	steps   int64
	weight  int64
	program *program // nil under earlier rules
	source  string   // the file and line that ran it
}

// sourceSteps is the cost from which a statement is worth a look at the stack.
const sourceSteps = 10_000

// note records a run of a statement, if it is the costliest so far.
func (c *costliest) note(s *stmt, steps, weight int64) {
	if steps <= c.steps {
		return
	}
	*c = costliest{sql: s.sql, steps: steps, weight: weight, program: s.program}
	if steps >= sourceSteps {
		const frames = 4 // note, Tx.runOne, Tx.run, and an exported method
		_, file, line, _ := runtime.Caller(frames)
		c.source = fmt.Sprintf("%s:%d", file, line)
	}
}

// logCost logs a call that was slow, or that exceeded the present budget or the program's. It never logs arguments.
func (a *attempt) logCost(r *request, function string, tx *Tx, took time.Duration) {
	db, used := a.db, r.budget-r.steps
	var what string
	switch {
	case r.steps < 0:
		what = "a call has exceeded its budget"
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
		worst := &tx.costliest
		db.rules.Log.Warn("sqlite: "+what, "function", function, "client", hex.EncodeToString(r.client[:]),
			"duration", took, "steps", used, "budget", r.budget, "statement", withoutLiterals(worst.sql),
			"statement_steps", worst.steps, "weight", worst.weight, "largest_column", worst.program.largestColumn(),
			"source", worst.source, "plan", a.conn.plan(worst.sql))
	})
}

// largestColumn names the column that adds the most to the weight of the statement's instructions.
func (p *program) largestColumn() (name string) {
	if p == nil {
		return ""
	}
	var most int64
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
	return name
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

// plan returns the plan of a statement on one line, or nothing after an error.
func (c *conn) plan(sql string) string {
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
	plan := strings.Join(lines, "; ")
	return plan[:min(len(plan), maxLoggedBytes)]
}
