package sqlite

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
)

// The sweep appends the live rows again, in key order and in a circle, so that the start of the log can be dropped. The
// fill does the same once for the tables whose rows the log lacks. It waits while the sweep has a debt, and is the
// "conversion" that operators see.

const (
	sweepRatio    = 2       // bytes of the sweep for each byte of changes; with 1, it would never catch up with a queue
	fillPerSecond = 4 << 20 // work, by the agreed time
	circleMillis  = int64(6 * 24 * time.Hour / time.Millisecond)
	// The agreed time sweeps a shorter log as fast as one of this many pages.
	minTimedPages = 16
	// dropAtOnce limits the marks that one call of drop passes, and the pages that it releases.
	dropAtOnce = 8
)

// The rows of sqlite_prime_places are the marks, by their offset, and these two.
const sweepPlace, fillPlace = -1, -2

// place is a position of the sweep or the fill. It has passed the key, or is at the start of the table without one.
type place struct {
	circle, table int64
	key           []any
}

func (p place) values() []any  { return append([]any{p.circle, p.table}, p.key...) }
func (p place) encode() []byte { return appendList(nil, p.values()...) }

// placeOf is the inverse of place.values. It reports whether the values fit the tables.
func (l *rowLog) placeOf(values []any) (p place, valid bool) {
	if len(values) < 2 {
		return p, false
	}
	circle, hasCircle := values[0].(int64)
	number, hasTable := values[1].(int64)
	p = place{circle, number, values[2:]}
	t := l.table(number)
	fits := len(p.key) == 0 || number <= l.lastTable && (t == nil || len(p.key) == len(t.access.key))
	inRange := 0 <= circle && circle <= 1<<56 && 0 <= number && number <= l.lastTable+1
	return p, hasCircle && hasTable && inRange && fits
}

// allowLongValues lifts the limit on values until the result is called: a place is longer than the longest key.
func (c *conn) allowLongValues() (end func()) {
	lib.Xsqlite3_limit(c.tls, c.db, lib.SQLITE_LIMIT_LENGTH, 2*maxValueBytes)
	return func() { lib.Xsqlite3_limit(c.tls, c.db, lib.SQLITE_LIMIT_LENGTH, maxValueBytes) }
}

func (l *rowLog) storePlace(at int64, p place) error {
	defer l.c.allowLongValues()()
	return l.c.exec("INSERT OR REPLACE INTO sqlite_prime_places VALUES (?, ?)", at, p.encode())
}

// placeFrom returns the first place from an offset on. If there is none, at is below from.
func (l *rowLog) placeFrom(from int64) (at int64, p place, err error) {
	defer l.c.allowLongValues()()
	rows, err := l.c.rows("SELECT at, place FROM sqlite_prime_places WHERE at >= ? ORDER BY at LIMIT 1", from)
	if err != nil || len(rows) == 0 {
		return from - 1, p, err
	}
	at, _ = rows[0][0].(int64)
	encoded, _ := rows[0][1].([]byte)
	values, _ := decodeList(encoded)
	p, valid := l.placeOf(values)
	if !valid {
		return 0, p, errDamagedLog
	}
	return at, p, nil
}

// cursor returns sweepPlace or fillPlace.
func (l *rowLog) cursor(which int64) (place, error) {
	at, p, err := l.placeFrom(which)
	if err == nil && at != which {
		err = errDamagedLog
	}
	return p, err
}

// advance runs at the start of each ordinal under rules 9. It starts the conversion of a large database, and credits
// the agreed time, so that the fill and the sweep proceed without updates.
func (l *rowLog) advance(now int64) error {
	millis := now / int64(time.Millisecond)
	if !l.active() {
		return l.startIfLarge(millis)
	}
	l.millis = min(l.millis, millis)
	elapsed := min(millis-l.millis, circleMillis)
	credit := min(elapsed*fillPerSecond/1000, l.limits.fill)
	var debt int64
	if !l.filling() {
		size := max(l.end-l.start, minTimedPages*l.limits.page)
		debt = min(size>>10*elapsed/(circleMillis>>10), l.limits.timed)
	}
	due := debt >= l.limits.step
	if credit < l.limits.step || !due && !l.hasWork() {
		return nil
	}
	l.millis, l.debt, l.credit = millis, l.debt+debt, l.credit+credit
	if err := l.sweep(); err != nil {
		return err
	}
	// A database that has shrunk to a few rows would take years to leave the page that has its deleted ones.
	if size := l.limits.page; due && l.c.catalog.rowBytes() < size && l.end%size > 0 {
		l.extend(append(l.pending, make([]byte, size-l.end%size)...))
	}
	return l.storeChunks(false)
}

func (l *rowLog) startIfLarge(millis int64) error {
	if l.c.catalog.rowBytes() < l.limits.threshold {
		return nil
	}
	l.millis, l.fillTable = millis, 1
	for _, t := range l.c.catalog.tables {
		l.renumber(t)
	}
	first := place{table: 1}
	return cmp.Or(l.c.readAccesses(), l.storePlace(sweepPlace, first), l.storePlace(fillPlace, first))
}

func (l *rowLog) owes() bool    { return l.debt >= l.limits.step }
func (l *rowLog) hasWork() bool { return l.owes() || l.filling() }

// sweep spends the credit. It saves less than a step, so that no ordinal does the work of earlier ones.
func (l *rowLog) sweep() error {
	for l.credit >= l.limits.step && l.hasWork() {
		before := l.work()
		if err := l.step(); err != nil {
			return err
		}
		l.credit -= max(l.work()-before, l.limits.step)
	}
	l.credit = min(l.credit, l.limits.step-1)
	return nil
}

// step runs the sweep before the fill. Otherwise a table that is renumbered again and again would let the log grow
// without a limit.
func (l *rowLog) step() error {
	sweep, err := l.cursor(sweepPlace)
	if err != nil {
		return err
	}
	if !l.filling() {
		return l.sweepStep(sweep, l.lastTable)
	}
	fill, err := l.cursor(fillPlace)
	if err != nil {
		return err
	}
	together := bytes.Equal(place{table: sweep.table, key: sweep.key}.encode(), fill.encode())
	renumbered := l.lastTable > int64(len(l.c.catalog.tables))
	switch {
	case !l.owes(), together && !renumbered:
		return l.fillStep(fill, sweep, together)
	case len(fill.key) == 0:
		return l.sweepStep(sweep, fill.table-1)
	}
	return l.sweepStep(sweep, fill.table)
}

// sweepStep ends a circle after the table last. The fill has yet to begin the others.
func (l *rowLog) sweepStep(at place, last int64) error {
	before := l.end
	marked, err := l.mark(at)
	if err != nil {
		return err
	}
	finished, err := l.appendRows(&at, last)
	if err != nil {
		return err
	}
	l.debt -= l.end - before
	if finished {
		at = place{circle: at.circle + 1, table: 1}
		l.limitDebt(last)
	}
	if marked || finished {
		err = l.drop(at)
	}
	return cmp.Or(err, l.storePlace(sweepPlace, at))
}

// limitDebt follows a circle. One more drops all older entries, so a larger debt is useless. A circle also counts as a
// step, so that empty ones end.
func (l *rowLog) limitDebt(last int64) {
	circle := l.limits.step
	for _, t := range l.c.catalog.tables {
		if t.number <= last {
			circle += t.bytes
		}
	}
	l.debt = min(l.debt, max(l.debt-l.limits.step, 0), circle)
}

// fillStep also counts as the sweep if both are at the same place, as in the first fill.
func (l *rowLog) fillStep(at, sweep place, together bool) error {
	before := l.end
	if together {
		if _, err := l.mark(sweep); err != nil {
			return err
		}
	}
	finished, err := l.appendRows(&at, l.lastTable)
	if err != nil {
		return err
	}
	if finished {
		at = place{table: l.lastTable + 1}
	}
	l.filled += l.end - before
	if at.table != l.fillTable {
		l.fillTable, l.filled = at.table, 0
	}
	if together {
		sweep.table, sweep.key = at.table, at.key
		l.debt = min(l.debt, max(l.debt-(l.end-before), 0))
		err = l.storePlace(sweepPlace, sweep)
	}
	if err == nil && l.end/l.limits.page > before/l.limits.page { // the sweep may have reached more than dropAtOnce marks
		err = l.drop(sweep)
	}
	return cmp.Or(err, l.storePlace(fillPlace, at))
}

// mark records the place of the sweep, if the page has no mark yet.
func (l *rowLog) mark(at place) (marked bool, err error) {
	offset := l.end
	if offset/l.limits.page < l.nextMark {
		return false, nil
	}
	l.extend(appendList(l.pending, append([]any{entryMark}, at.values()...)...))
	l.nextMark = l.end/l.limits.page + 1
	return true, l.storePlace(offset, at)
}

// appendRows appends one step of rows, and moves the place. It reports whether no table up to last is left.
func (l *rowLog) appendRows(at *place, last int64) (finished bool, err error) {
	until := l.work() + l.limits.step
	for t := l.tableFrom(at.table); t != nil && t.number <= last; t = l.tableFrom(t.number + 1) {
		from := at.key
		if t.number != at.table {
			from = nil
		}
		at.table, at.key = t.number, nil
		atEnd, err := l.c.scan(t, from, func(row *stmt) error {
			b, _, err := appendPut(l.pending, t, row)
			if err != nil {
				return err
			}
			l.extendByRow(t, b)
			if l.work() < until {
				return nil
			}
			values, _, err := row.row()
			if err != nil {
				return err
			}
			for _, part := range t.access.key {
				at.key = append(at.key, values[part.at])
			}
			return errEnough
		})
		if err != nil {
			return false, err
		}
		if !atEnd {
			return false, l.storeChunks(false)
		}
	}
	return true, l.storeChunks(false)
}

// drop moves the start of the log to the marks that the sweep has reached again. Each row that has an entry before such
// a mark also has one after it.
func (l *rowLog) drop(sweep place) error {
	for range dropAtOnce {
		offset, mark, err := l.placeFrom(l.start + 1)
		reached := false
		if err == nil && offset > l.start {
			reached, err = l.reached(sweep, mark)
		}
		if err != nil {
			return err
		}
		if !reached {
			break
		}
		l.start = offset
	}
	return cmp.Or(l.c.exec("DELETE FROM sqlite_prime_places WHERE at >= 0 AND at < ?", l.start), l.release(dropAtOnce))
}

// reached reports whether the sweep has completed a circle since a mark.
func (l *rowLog) reached(sweep, mark place) (bool, error) {
	if order := cmp.Or(cmp.Compare(sweep.circle, mark.circle+1), cmp.Compare(sweep.table, mark.table)); order != 0 {
		return order > 0, nil
	}
	t := l.table(sweep.table)
	if len(mark.key) == 0 || len(sweep.key) == 0 || t == nil {
		return len(mark.key) == 0, nil
	}
	rows, err := l.c.rows(t.access.reaches, slices.Concat(sweep.key, mark.key)...)
	return err == nil && rows[0][0] == int64(1), err
}

// missingBytes estimates the bytes of the rows that the fill has yet to append, including one that is about to start.
func (l *rowLog) missingBytes() (missing int64) {
	cat := l.c.catalog
	if cat == nil || !l.active() && cat.rowBytes() < l.limits.threshold {
		return 0
	}
	for _, t := range cat.tables {
		switch {
		case !l.active(), t.number > l.fillTable:
			missing += t.bytes
		case t.number == l.fillTable:
			missing += max(t.bytes-l.filled, 0)
		}
	}
	return missing
}

// progress is the zero value unless the fill is running.
func (l *rowLog) progress() app.Progress {
	if !l.filling() {
		return app.Progress{}
	}
	total := max(l.c.catalog.rowBytes(), 1)
	return app.Progress{Done: total - max(l.missingBytes(), 1), Total: total}
}
