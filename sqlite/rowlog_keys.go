package sqlite

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	lib "modernc.org/sqlite/lib"
)

// keyedAccess has the statements with which the log reads and writes the rows of a table.
type keyedAccess struct {
	layout
	key              []keyColumn
	get, put, remove string
	after            []string // after[i] continues a scan with the rows whose first i columns equal those of a key
	reaches          string   // whether one key is at or after another
}

type keyColumn struct {
	column    *column // nil for the row ID
	at        int     // in layout.names
	collation string
}

func (a *keyedAccess) byRowID() bool { return a.key[0].column == nil }

// readAccesses completes a new catalog for the log of rows.
func (c *conn) readAccesses() error {
	for _, t := range c.catalog.tables {
		if t.access != nil {
			continue
		}
		if err := c.readAccess(t); err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) readAccess(t *table) error {
	l, err := c.layout(t.name)
	if err != nil {
		return err
	}
	keys, err := c.rows(`SELECT x.cid, x.name, x."desc", upper(x.coll), i.name FROM pragma_table_list(?1) t,
		pragma_index_list(?1) i, pragma_index_xinfo(i.name) x WHERE t.wr AND i.origin = 'pk' AND x.key
		ORDER BY x.seqno`, t.name)
	if err != nil {
		return err
	}
	a := &keyedAccess{layout: l}
	source, descending := " NOT INDEXED", make([]bool, max(len(keys), 1))
	for i, k := range keys {
		stored := slices.IndexFunc(t.stored, func(col *column) bool { return k[0] == int64(col.id) })
		a.key = append(a.key, keyColumn{t.stored[stored], slices.Index(l.names, quote(fmt.Sprint(k[1]))), fmt.Sprint(k[3])})
		source, descending[i] = " INDEXED BY "+quote(fmt.Sprint(k[4])), k[2] != int64(0)
	}
	if len(keys) == 0 {
		a.key = []keyColumn{{collation: "BINARY"}}
	}
	a.compose(quote(t.name), source, descending)
	t.access = a
	return nil
}

func (a *keyedAccess) compose(table, source string, descending []bool) {
	var columns, order, equal []string
	for i, k := range a.key {
		columns = append(columns, a.names[k.at]+" COLLATE "+k.collation)
		order = append(order, columns[i])
		if descending[i] {
			order[i] += " DESC"
		}
	}
	where := "SELECT " + strings.Join(a.names, ", ") + " FROM " + table + source + " WHERE "
	a.reaches = "SELECT CASE"
	for i, k := range a.key {
		beyond := ">"
		if descending[i] {
			beyond = "<"
		}
		a.after = append(a.after, where+strings.Join(append(equal[:i:i], columns[i]+" "+beyond+" ?"), " AND ")+
			" ORDER BY "+strings.Join(order[i:], ", "))
		equal = append(equal, columns[i]+" = ?")
		a.reaches += fmt.Sprintf(" WHEN ?%d <> ?%d COLLATE %s THEN ?%[1]d %[4]s ?%[2]d COLLATE %[3]s", i+1,
			len(a.key)+i+1, k.collation, beyond)
	}
	a.reaches += " ELSE 1 END"
	a.get = where + strings.Join(equal, " AND ")
	a.remove = "DELETE FROM " + table + " WHERE " + strings.Join(equal, " AND ")
	a.put = strings.Replace(a.restorer, "OR ABORT", "OR REPLACE", 1)
}

// scan visits the rows after a key, or all if that is empty, until visit returns errEnough. It reports whether it has
// reached the end of the table.
func (c *conn) scan(t *table, key []any, visit func(*stmt) error) (atEnd bool, err error) {
	atEnd = true
	watch := func(row *stmt) error {
		err := visit(row)
		atEnd = err == nil
		return err
	}
	if len(key) == 0 {
		err = c.each(t.access.dump, nil, watch)
	}
	for i := len(key) - 1; i >= 0 && err == nil && atEnd; i-- {
		err = c.each(t.access.after[i], key[:i+1], watch)
	}
	return atEnd, err
}

var realType, otherType = regexp.MustCompile(`(?i)REAL|FLOA|DOUB`), regexp.MustCompile(`(?i)INT|CHAR|CLOB|TEXT|BLOB`)

func hasRealAffinity(declared string) bool {
	return realType.MatchString(declared) && !otherType.MatchString(declared)
}

// notes are what the pre-update hook knows about the running call or migration. They have no new values, because a
// statement may still be undone.
type notes struct {
	keys    []writtenKey
	noted   int64            // bytes, for logLimits.notes
	byTable map[*table]int64 // the parts of noted
	voided  map[string]bool  // the tables that need a new number, by name
	scratch []byte
}

// writtenKey is a key that a statement has written.
type writtenKey struct {
	table int64
	rowID int64
	key   string   // a list of values in normal form; empty for a row ID
	old   [32]byte // digest of the columns before that write; zero if there was no such row
}

const writtenBytes = 64

func compareKeys(a, b writtenKey) int {
	return cmp.Or(cmp.Compare(a.table, b.table), cmp.Compare(a.rowID, b.rowID), cmp.Compare(a.key, b.key))
}

func (n *notes) discard() {
	const keptKeys, keptBytes = 4096, 1 << 20
	if cap(n.keys) > keptKeys || cap(n.scratch) > keptBytes {
		*n = notes{}
	}
	n.keys, n.noted, n.voided = n.keys[:0], 0, nil
	clear(n.byTable)
}

func (n *notes) void(table string) {
	if n.voided == nil {
		n.voided = map[string]bool{}
	}
	n.voided[table] = true
}

// follows reports whether the hook must note the writes to a table of the catalog.
func (l *rowLog) follows(t *table) bool { return l.active() && t != nil && !l.voided[t.name] }

// note records the key of a row that enters or leaves a table.
func (l *rowLog) note(t *table, rowID int64, what change, row []cValue) {
	k := writtenKey{table: t.number, rowID: rowID}
	if !t.access.byRowID() {
		b := l.scratch[:0]
		for _, part := range t.access.key {
			b = appendValue(b, normalKey(row[part.column.position].value(part.column), part.collation))
		}
		l.scratch = append(b, tagEnd)
		k.rowID, k.key = 0, string(l.scratch)
	}
	if what == removed {
		l.scratch = l.scratch[:0]
		for _, col := range t.stored {
			if !col.generated {
				l.scratch = appendValue(l.scratch, row[col.position].value(col))
			}
		}
		k.old = sha256.Sum256(l.scratch)
	}
	l.keys = append(l.keys, k)
	size := writtenBytes + int64(len(k.key))
	if l.c.role == migrating { // no budget limits the bytes that record would append
		for _, v := range row {
			size += v.size()
		}
	}
	if l.byTable == nil {
		l.byTable = map[*table]int64{}
	}
	l.byTable[t] += size
	l.noted += size
	if l.noted > l.limits.notes {
		l.voidMostNoted()
	}
}

// voidMostNoted leaves the table with the most notes to the fill, and frees them. Of equal ones, it takes the oldest.
func (l *rowLog) voidMostNoted() {
	t := slices.MaxFunc(l.c.catalog.tables, func(a, b *table) int { return cmp.Compare(l.byTable[a], l.byTable[b]) })
	l.void(t.name)
	l.noted -= l.byTable[t]
	delete(l.byTable, t)
	l.keys = slices.DeleteFunc(l.keys, func(k writtenKey) bool { return k.table == t.number })
}

// value returns what a SELECT would. The hook does not always apply the affinity REAL.
func (v cValue) value(col *column) value {
	out := value{kind: v.kind()}
	switch {
	case out.kind == tagInteger && !col.real:
		out.integer = lib.Xsqlite3_value_int64(v.tls, v.handle)
	case out.kind == tagInteger, out.kind == tagFloat:
		out.kind, out.float = tagFloat, lib.Xsqlite3_value_double(v.tls, v.handle)
	default:
		out.bytes = slices.Clip(v.bytes())
		out.bytes = append(out.bytes, make([]byte, int(v.size())-len(out.bytes))...)
	}
	return out
}

// normalKey returns the same value for all values that a primary key takes as equal.
func normalKey(v value, collation string) value {
	switch {
	case v.kind == tagFloat && v.float == math.Trunc(v.float) && -(1<<63) <= v.float && v.float < 1<<63:
		return value{kind: tagInteger, integer: int64(v.float)}
	case v.kind == tagText && collation == "RTRIM":
		v.bytes = bytes.TrimRight(v.bytes, " ")
	case v.kind == tagText && collation == "NOCASE":
		v.bytes = bytes.Clone(v.bytes)
		nul := bytes.IndexByte(v.bytes, 0)
		for i, b := range v.bytes {
			if 0 <= nul && nul < i { // only the length counts from there on
				v.bytes[i] = 'x'
			} else if 'A' <= b && b <= 'Z' {
				v.bytes[i] = b - 'A' + 'a'
			}
		}
	}
	return v
}
