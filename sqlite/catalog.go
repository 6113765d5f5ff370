package sqlite

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"
	"strings"

	lib "modernc.org/sqlite/lib"
)

// catalog has what the budget and the log of rows need to know about the tables. It exists only under rules 9.
type catalog struct {
	tables  []*table // in the order of their creation
	byName  map[string]*table
	byRoot  map[int64]*btree
	applied int      // the number of migrations that have made this schema
	encoded []byte   // the counts of all columns, as in state.sizes; nil if they have changed since
	changes []counts // by the current call, so that they can be undone
	marked  int      // the last result of mark
}

type table struct {
	name   string
	stored []*column    // without virtual columns
	trees  []*btree     // the rows, and then the indexes
	bytes  int64        // of its texts and blobs, and bytesPerValue for each stored value
	number int64        // in the log of rows, if the database has one
	access *keyedAccess // likewise
}

const bytesPerValue = 8

// Values from minCounted bytes on are counted by class. The sizes of a class are below twice its smallest one.
const minCounted, sizeClasses = 128, 18

type column struct {
	name     string // with its table's
	id       int32  // among all columns of the table
	position int    // in table.stored
	values   [sizeClasses]int64
	largest  int64 // a bound on the size of its values; 0 if none is counted

	generated bool
	real      bool // it has that affinity
}

// counts is a change of column.values, or of table.bytes.
type counts struct {
	table  *table // nil for a column
	column *column
	class  int
	by     int64
}

// btree stores the rows of a table, or an index.
type btree struct {
	columns []*column // whose values it has, or depends on
	order   order
}

// order is the key of a btree.
type order uint8

const (
	byRowID    order = iota
	byColumns        // and then the row ID
	byOtherKey       // an expression, or the primary key of a table WITHOUT ROWID
)

// count adds values of a size to a column.
func (cat *catalog) count(col *column, size, by int64) {
	if size >= minCounted {
		cat.change(counts{column: col, class: min(bits.Len64(uint64(size/minCounted)), sizeClasses) - 1, by: by})
	}
}

func (cat *catalog) change(change counts) {
	change.apply()
	cat.encoded = nil
	if last := len(cat.changes) - 1; last >= cat.marked && change.table != nil && cat.changes[last].table == change.table {
		cat.changes[last].by += change.by
	} else {
		cat.changes = append(cat.changes, change)
	}
}

// rowBytes returns the logical size of all rows, which is the same after a restore.
func (cat *catalog) rowBytes() (sum int64) {
	for _, t := range cat.tables {
		sum += t.bytes
	}
	return sum
}

func (change counts) apply() {
	if change.table != nil {
		change.table.bytes += change.by
		return
	}
	col := change.column
	col.values[change.class] += change.by
	col.largest = 0
	for class, n := range col.values {
		if n > 0 {
			col.largest = 2*minCounted<<class - 1
		}
	}
}

// mark returns the argument of undo for the present counts. A nil catalog has none.
func (cat *catalog) mark() int {
	if cat == nil {
		return 0
	}
	cat.marked = len(cat.changes)
	return cat.marked
}

func (cat *catalog) undo(mark int) {
	for cat.mark() > mark {
		last := len(cat.changes) - 1
		change := cat.changes[last]
		change.by, cat.changes, cat.encoded = -change.by, cat.changes[:last], nil
		change.apply()
	}
}

// keep makes the changes so far permanent. The state cannot store a negative count, so none may remain in memory.
func (cat *catalog) keep() {
	if cat == nil {
		return
	}
	for _, change := range cat.changes {
		if t := change.table; t != nil {
			t.bytes = max(t.bytes, 0)
			continue
		}
		n := &change.column.values[change.class]
		*n = max(*n, 0)
	}
	cat.changes = cat.changes[:0]
}

// encode returns the value of state.sizes.
func (cat *catalog) encode() []byte {
	if cat == nil {
		return nil
	}
	if cat.encoded != nil {
		return cat.encoded
	}
	b := []byte{}
	for i, t := range cat.tables {
		if t.bytes > 0 {
			b = binary.AppendUvarint(append(binary.AppendUvarint(b, uint64(i)), 0, sizeClasses), uint64(t.bytes))
		}
		for _, col := range t.stored {
			for class := 0; class < sizeClasses && col.largest > 0; class++ {
				if col.values[class] <= 0 {
					continue
				}
				for _, n := range [...]int64{int64(i), int64(col.position), int64(class), col.values[class]} {
					b = binary.AppendUvarint(b, uint64(n))
				}
			}
		}
	}
	cat.encoded = b
	return b
}

// decode sets the counts of a new catalog, and reports whether they fit its schema.
func (cat *catalog) decode(sizes []byte) bool {
	for _, t := range cat.tables {
		t.bytes = 0
	}
	for r := bytes.NewReader(sizes); r.Len() > 0; {
		var fields [4]uint64
		for i := range fields {
			n, err := binary.ReadUvarint(r)
			if err != nil {
				return false
			}
			fields[i] = n
		}
		i, position, class := fields[0], fields[1], fields[2]
		if i >= uint64(len(cat.tables)) || position >= uint64(len(cat.tables[i].stored)) || class > sizeClasses {
			return false
		}
		change := counts{column: cat.tables[i].stored[position], class: int(class), by: int64(fields[3])}
		if class == sizeClasses {
			change.table = cat.tables[i]
		}
		change.apply()
	}
	return bytes.Equal(cat.encode(), sizes)
}

var errDamagedSizes = &sqlError{code: lib.SQLITE_CORRUPT, text: "the sizes in prime_state do not fit the schema"}

// useState makes the connection follow the rules of a state that it has just read.
func (c *conn) useState(s state) error {
	if err := c.useCatalog(s); err != nil {
		return err
	}
	if !c.log.load(s.log) {
		return errDamagedLog
	}
	if c.log.active() {
		return c.readAccesses()
	}
	return nil
}

func (c *conn) useCatalog(s state) error {
	c.files.now, c.legacy = s.time, !s.rules9()
	switch cat := c.catalog; {
	case c.legacy:
		c.setCatalog(nil)
		return nil
	case cat != nil && cat.applied == s.applied && bytes.Equal(cat.encode(), s.sizes):
		return nil
	}
	cat, err := c.readCatalog(s.applied)
	if err != nil {
		return err
	}
	if !cat.decode(s.sizes) {
		return errDamagedSizes
	}
	c.setCatalog(cat)
	return nil
}

func (c *conn) setCatalog(cat *catalog) {
	if cat != c.catalog {
		c.dropCache(executing) // the statements refer to the catalog
	}
	c.catalog = cat
}

// remeasure replaces the catalog after a change of the schema. It scans the tables that the old catalog lacks, and
// those that a migration has changed.
func (c *conn) remeasure(applied int) error {
	cat, err := c.readCatalog(applied)
	if err != nil {
		return err
	}
	for _, t := range cat.tables {
		var old *table
		if c.catalog != nil && !c.changed[strings.ToLower(t.name)] {
			old = c.catalog.byName[t.name]
		}
		if old == nil {
			if err := c.measure(cat, t); err != nil {
				return err
			}
			continue
		}
		t.bytes = old.bytes
		for i, col := range t.stored {
			col.values, col.largest = old.stored[i].values, old.stored[i].largest
		}
	}
	c.setCatalog(cat)
	return nil
}

// measure counts the bytes and the large values of a table, without reading them.
func (c *conn) measure(cat *catalog, t *table) error {
	lengths := make([]string, len(t.stored))
	for i, col := range t.stored {
		name := quote(col.name[len(t.name)+1:])
		lengths[i] = "iif(typeof(" + name + ") IN ('text', 'blob'), octet_length(" + name + "), 0)"
	}
	return c.each("SELECT "+strings.Join(lengths, ", ")+" FROM "+quote(t.name), nil, func(s *stmt) error {
		for i, col := range t.stored {
			size := lib.Xsqlite3_column_int64(c.tls, s.handle, int32(i))
			t.bytes += bytesPerValue + size
			cat.count(col, size, 1)
		}
		cat.keep()
		return nil
	})
}

// readCatalog returns the catalog of the current schema, without counts.
func (c *conn) readCatalog(applied int) (*catalog, error) {
	cat := &catalog{byName: map[string]*table{}, byRoot: map[int64]*btree{}, applied: applied}
	trees, err := c.rows(`SELECT s.name, s.tbl_name, s.rootpage, l.wr FROM sqlite_schema s, pragma_table_list l
		WHERE s.rootpage > 0 AND s.tbl_name NOT IN ('prime_state', 'sqlite_sequence') AND l.name = s.tbl_name
		AND s.tbl_name NOT GLOB 'sqlite_prime_*' ORDER BY s.type <> 'table', s.rowid`)
	if err != nil {
		return nil, err
	}
	for _, row := range trees {
		name, owner, tree := fmt.Sprint(row[0]), fmt.Sprint(row[1]), &btree{}
		if name == owner {
			err = c.readTable(cat, name, tree)
		} else {
			err = c.readIndex(cat.byName[owner], name, tree)
		}
		if err != nil {
			return nil, err
		}
		if row[3] != int64(0) {
			tree.order = byOtherKey
		}
		root, _ := row[2].(int64)
		cat.byRoot[root] = tree
	}
	return cat, nil
}

func (c *conn) readTable(cat *catalog, name string, rows *btree) error {
	t := &table{name: name, trees: []*btree{rows}}
	columns, err := c.rows("SELECT cid, name, type, hidden FROM pragma_table_xinfo(?) WHERE hidden <> 2", name)
	for i, col := range columns {
		id, _ := col[0].(int64)
		t.stored = append(t.stored, &column{name: fmt.Sprint(name, ".", col[1]), id: int32(id), position: i,
			generated: col[3] != int64(0), real: hasRealAffinity(fmt.Sprint(col[2]))})
	}
	rows.columns, cat.tables, cat.byName[name] = t.stored, append(cat.tables, t), t
	return err
}

func (c *conn) readIndex(t *table, name string, index *btree) error {
	t.trees, index.order = append(t.trees, index), byColumns
	keys, err := c.rows("SELECT cid FROM pragma_index_xinfo(?) WHERE cid <> -1", name) // without the row ID
	for i, key := range keys {
		for _, col := range t.stored {
			if key[0] == int64(col.id) {
				index.columns = append(index.columns, col)
			}
		}
		if len(index.columns) <= i { // an expression or a virtual column
			index.columns, index.order = t.stored, byOtherKey
			break
		}
	}
	return err
}
