package sqlite

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/sqlite/internal/conversion"
)

// The snapshot of a large database is a log of rows, whose pages never change. docs/spec/sqlite.md has the format and
// the reasons. The bytes of the log and its head depend only on the records. Its division into chunks is local.

// logLimits are part of rules 9. Only tests have others.
type logLimits struct {
	threshold int64 // bytes of rows from which a database has a log
	page      int64 // bytes
	step      int64 // work that the sweep or the fill does at once
	fill      int64 // work that the agreed time may pay for in one ordinal
	timed     int64 // bytes that the agreed time may add to the debt in one ordinal
	notes     int64 // bytes that the hook may note in one call or migration
}

func defaultLogLimits() *logLimits {
	return &logLimits{threshold: conversion.Threshold, page: app.PageBytes, step: 32 << 10, fill: 4 << 20,
		timed: 1 << 20, notes: 32 << 20}
}

// The first value of an entry of the log. An empty entry is padding.
const (
	entryPut    int64 = 1 // table, row
	entryDelete int64 = 2 // table, key
	entryMark   int64 = 3 // circle, table, key
)

// Every release has refused names that begin with sqlite_, in all SQL of a service, and tools hide such tables.
var logSchema = []string{
	"PRAGMA writable_schema = ON", // allows these names
	"CREATE TABLE IF NOT EXISTS sqlite_prime_chunks (at INTEGER PRIMARY KEY, bytes BLOB NOT NULL) STRICT",
	"CREATE TABLE IF NOT EXISTS sqlite_prime_pages (page INTEGER PRIMARY KEY, digest BLOB NOT NULL) STRICT",
	"CREATE TABLE IF NOT EXISTS sqlite_prime_places (at INTEGER PRIMARY KEY, place BLOB NOT NULL) STRICT",
	"PRAGMA writable_schema = OFF",
}

var errDamagedLog = &sqlError{code: lib.SQLITE_CORRUPT, text: "the log of rows is damaged"}

// logHead is the value of state.log, without the numbers of the tables.
type logHead struct {
	firstPage  int64 // that is still stored
	start, end int64 // offsets; a restore replays the entries between them
	nextMark   int64 // the first page that has no mark yet
	debt       int64 // bytes that the sweep has yet to append
	credit     int64 // work that the sweep and the fill may do
	millis     int64 // agreed time up to which it has been credited
	lastTable  int64 // the highest number that a table has had; 0 if the database has no log
	fillTable  int64 // the tables from this number on have rows that the log lacks
	filled     int64 // about the bytes of that table which the log has; only for reports
}

func (h *logHead) fields() []*int64 {
	return []*int64{&h.firstPage, &h.start, &h.end, &h.nextMark, &h.debt, &h.credit, &h.millis, &h.lastTable,
		&h.fillTable, &h.filled}
}

func (h *logHead) active() bool  { return h.lastTable > 0 }
func (h *logHead) filling() bool { return h.active() && h.fillTable <= h.lastTable }

// rowLog is the log during one transaction of a connection.
type rowLog struct {
	logHead
	c         *conn
	limits    *logLimits // nil unless the connection executes records or writes a snapshot
	pending   []byte     // the end of the log, which is in no chunk yet
	page      []byte     // a buffer
	surcharge int64      // work beyond the bytes of the entries; only differences count
	notes
}

// load starts a transaction with a stored head, which may be empty. It reports whether the head fits the catalog.
func (l *rowLog) load(head []byte) bool {
	l.logHead, l.pending = logHead{}, l.pending[:0]
	l.discard()
	if len(head) == 0 {
		return true
	}
	list, err := decodeList(head)
	fields := l.fields()
	for _, t := range l.c.catalog.tables {
		fields = append(fields, &t.number)
	}
	if err != nil || len(list) != len(fields) {
		return false
	}
	for i, field := range fields {
		n, valid := list[i].(int64)
		signed := field == &l.debt || field == &l.credit || field == &l.millis
		if !valid || max(n, -n) > 1<<56 || n < 0 && !signed {
			return false
		}
		*field = n
	}
	return l.active()
}

// encode is the inverse of load.
func (l *rowLog) encode() []byte {
	var list []any
	for _, field := range l.fields() {
		list = append(list, *field)
	}
	for _, t := range l.c.catalog.tables {
		list = append(list, t.number)
	}
	return appendList(nil, list...)
}

// finish precedes the commit, and puts the head into the state.
func (l *rowLog) finish(s *state) error {
	if !l.active() {
		return nil
	}
	s.format, s.log = format3, l.encode()
	return l.storeChunks(true)
}

// tableFrom returns the table with the lowest number that is not below the given one, or nil.
func (l *rowLog) tableFrom(number int64) (found *table) {
	for _, t := range l.c.catalog.tables {
		if t.number >= number && (found == nil || t.number < found.number) {
			found = t
		}
	}
	return found
}

// table returns nil if no table has that number any more.
func (l *rowLog) table(number int64) *table {
	if t := l.tableFrom(number); t != nil && t.number == number {
		return t
	}
	return nil
}

// renumber gives a table a new number, which voids its entries. The conversion then appends its rows again.
func (l *rowLog) renumber(t *table) {
	l.lastTable++
	t.number = l.lastTable
}

// migrated follows a migration that has succeeded, and has replaced a catalog.
func (l *rowLog) migrated(before *catalog) error {
	if !l.active() {
		return nil
	}
	for _, t := range l.c.catalog.tables {
		if old := before.byName[t.name]; old != nil {
			t.number = old.number
		} else {
			l.void(t.name)
		}
	}
	if err := l.c.readAccesses(); err != nil {
		return err
	}
	return l.record()
}

// record follows a call that has succeeded. It appends the rows that differ, and lets the sweep keep up with them.
func (l *rowLog) record() error {
	if len(l.keys) == 0 && len(l.voided) == 0 {
		return nil
	}
	defer l.discard()
	for _, t := range l.c.catalog.tables {
		if l.voided[t.name] {
			l.renumber(t)
			l.debt += sweepRatio * t.bytes // as if the call had changed each row
		}
	}
	end, work := l.end, l.work()
	slices.SortStableFunc(l.keys, compareKeys) // the first note of a key has the row as it was before the call
	for _, k := range slices.CompactFunc(l.keys, func(a, b writtenKey) bool { return compareKeys(a, b) == 0 }) {
		if t := l.table(k.table); t != nil {
			if err := l.recordKey(t, k); err != nil {
				return err
			}
		}
	}
	l.debt += sweepRatio * (l.end - end)
	l.credit += sweepRatio * (l.work() - work)
	return l.sweep()
}

func (l *rowLog) recordKey(t *table, k writtenKey) (err error) {
	key := []any{k.rowID}
	if k.key != "" {
		key, err = decodeList([]byte(k.key))
	}
	if err != nil {
		return err
	}
	existed, exists := k.old != [32]byte{}, false
	err = l.c.each(t.access.get, key, func(row *stmt) error {
		exists = true
		b, columns, err := appendPut(l.pending, t, row)
		if err == nil && !(existed && k.old == sha256.Sum256(columns)) {
			l.extendByRow(t, b)
		}
		return err
	})
	if err != nil {
		return err
	}
	if existed && !exists {
		l.extendByRow(t, appendList(l.pending, append([]any{entryDelete, t.number}, key...)...))
	}
	return l.storeChunks(false)
}

// extend takes pending with more entries.
func (l *rowLog) extend(pending []byte) {
	l.end += int64(len(pending) - len(l.pending))
	l.pending = pending
}

// The time that an entry takes follows its bytes, unless its values are small. Its work is at least this much.
const rowWork, valueWork = 32, 16

// work grows with the time that the entries have taken. Its unit is the time of one byte.
func (l *rowLog) work() int64 { return l.end + l.surcharge }

// extendByRow takes pending with one more entry of a row.
func (l *rowLog) extendByRow(t *table, pending []byte) {
	l.surcharge += int64(max(rowWork+valueWork*t.access.columns-(len(pending)-len(l.pending)), 0))
	l.extend(pending)
}

// appendPut appends the entry of a row. It also returns the part that has its columns, without the row ID.
func appendPut(b []byte, t *table, row *stmt) (_, columns []byte, err error) {
	b = appendValue(appendValue(b, value{kind: tagInteger, integer: entryPut}), value{kind: tagInteger, integer: t.number})
	from := len(b)
	for i := range t.access.columns {
		v, err := row.column(i)
		if err != nil {
			return nil, nil, err
		}
		b = appendValue(b, v)
		if i == 0 && t.access.byRowID() {
			from = len(b)
		}
	}
	return append(b, tagEnd), b[from:], nil
}

// storeChunks stores and seals the complete pages. With all, it also stores what follows them.
func (l *rowLog) storeChunks(all bool) error {
	size, rest := l.limits.page, l.pending
	for len(rest) > 0 {
		at := l.end - int64(len(rest))
		n := min(size-at%size, int64(len(rest)))
		complete := (at+n)%size == 0
		if !complete && !all {
			break
		}
		err := l.storeChunk(at, rest[:n])
		if err == nil && complete {
			err = l.seal(at / size)
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	if len(rest) < len(l.pending) {
		l.pending = append(l.pending[:0], rest...)
	}
	if all && int64(cap(l.pending)) > 4*size { // after a large row
		l.pending = nil
	}
	return nil
}

func (l *rowLog) storeChunk(at int64, chunk []byte) error {
	return l.c.exec("INSERT INTO sqlite_prime_chunks VALUES (?, ?)", at, chunk)
}

func (l *rowLog) storeDigest(page int64, digest [32]byte) error {
	return l.c.exec("INSERT INTO sqlite_prime_pages VALUES (?, ?)", page, digest[:])
}

// seal stores the digest of a complete page. It releases two, so that even the largest rows cannot outrun release.
func (l *rowLog) seal(page int64) error {
	b, err := l.readPage(page, l.limits.page)
	if err != nil {
		return err
	}
	return cmp.Or(l.storeDigest(page, pageDigest(b)), l.release(2))
}

// release deletes some of the pages before the start.
func (l *rowLog) release(pages int64) error {
	first := min(l.firstPage+pages, l.start/l.limits.page)
	if first == l.firstPage {
		return nil
	}
	l.firstPage = first
	return cmp.Or(l.c.exec("DELETE FROM sqlite_prime_pages WHERE page < ?", first),
		l.c.exec("DELETE FROM sqlite_prime_chunks WHERE at < ?", first*l.limits.page))
}

// readPage returns a page that must have size bytes. They are valid until the next call.
func (l *rowLog) readPage(page, size int64) ([]byte, error) {
	l.page = l.page[:0]
	err := l.c.each("SELECT bytes FROM sqlite_prime_chunks WHERE at >= ? AND at < ? ORDER BY at",
		[]any{page * l.limits.page, (page + 1) * l.limits.page}, func(s *stmt) error {
			v, err := s.column(0)
			l.page = append(l.page, v.bytes...)
			return err
		})
	if err == nil && int64(len(l.page)) != size {
		err = errDamagedLog
	}
	return l.page, err
}

func pageDigest(page []byte) [32]byte {
	if len(page) != app.PageBytes { // in a test
		return sha256.Sum256(page)
	}
	return app.PageDigest((*[app.PageBytes]byte)(page))
}

// appendList appends values of the types that decoder.value returns, and the end of the list.
func appendList(b []byte, list ...any) []byte {
	for _, v := range list {
		switch v := v.(type) {
		case int64:
			b = appendValue(b, value{kind: tagInteger, integer: v})
		case float64:
			b = appendValue(b, value{kind: tagFloat, float: v})
		case string:
			b = appendValue(b, value{kind: tagText, bytes: []byte(v)})
		case []byte:
			b = appendValue(b, value{kind: tagBlob, bytes: v})
		default:
			b = append(b, tagNull)
		}
	}
	return append(b, tagEnd)
}

// decodeList decodes a list that this package has stored.
func decodeList(b []byte) ([]any, error) {
	from := bytes.NewReader(b)
	list, err := decoder{from}.list(nil)
	if err != nil || from.Len() > 0 {
		return nil, errDamagedLog
	}
	return list, nil
}
