package sqlite

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"strings"
	"sync"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
)

// A snapshot is stored data, and all replicas must write the same bytes: docs/spec/sqlite.md has the format.
const snapshotMagic = "PRIMESQL"

// The tags of values. They equal SQLite's type codes.
const (
	tagInteger = lib.SQLITE_INTEGER
	tagFloat   = lib.SQLITE_FLOAT
	tagText    = lib.SQLITE_TEXT
	tagBlob    = lib.SQLITE_BLOB
	tagNull    = lib.SQLITE_NULL
	tagEnd     = 0 // of a list
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// object is a table, an index, a view or a trigger.
type object struct{ kind, name, sql string }

// ownObjects selects what migrations have created, without the indexes of constraints.
const ownObjects = `SELECT type, name, sql FROM sqlite_schema
	WHERE sql IS NOT NULL AND name NOT IN ('prime_state', 'sqlite_sequence') AND name NOT GLOB 'sqlite_prime_*' `

// objects returns the tables, and then the other objects, each in the order of their creation. That order decides
// which of two indexes a plan uses, and in which order triggers and foreign keys act.
func (c *conn) objects() ([]object, error) {
	return c.selectObjects(ownObjects + "ORDER BY type <> 'table', rowid")
}

func (c *conn) selectObjects(sql string) (objects []object, err error) {
	rows, err := c.rows(sql)
	for _, row := range rows {
		if err == nil {
			objects = append(objects, object{fmt.Sprint(row[0]), fmt.Sprint(row[1]), fmt.Sprint(row[2])})
		}
	}
	return objects, err
}

// layout is how the rows of a table are dumped and restored.
type layout struct {
	columns        int
	names          []string // quoted
	dump, restorer string
}

func (c *conn) layout(table string) (layout, error) {
	all, err := c.rows("SELECT name, hidden FROM pragma_table_xinfo(?)", table)
	if err != nil {
		return layout{}, err
	}
	var columns []string
	aliases := []string{"rowid", "_rowid_", "oid"}
	for _, column := range all {
		name := column[0].(string)
		if randomSuffix.MatchString(name) {
			return layout{}, refuse("a column name that ends in a colon and digits", "may be one that SQLite chose at random",
				"give each column a name with AS")
		}
		aliases = slices.DeleteFunc(aliases, func(alias string) bool { return strings.EqualFold(alias, name) })
		if column[1] == int64(0) { // not generated
			columns = append(columns, quote(name))
		}
	}
	key, err := c.texts(`SELECT i.name FROM pragma_table_list(?1) t, pragma_index_list(?1) i
		WHERE t.wr AND i.origin = 'pk'`, table)
	var order string
	switch {
	case err != nil:
		return layout{}, err
	case len(key) > 0: // WITHOUT ROWID
		order = "INDEXED BY " + quote(key[0])
	case len(aliases) == 0:
		return layout{}, refuse("a table with the columns rowid, _rowid_ and oid", "hides its row IDs from snapshots",
			"rename one of them")
	default: // row IDs decide the order of a scan, and the next ID
		columns, order = slices.Insert(columns, 0, aliases[0]), "NOT INDEXED ORDER BY "+aliases[0]
	}
	list := strings.Join(columns, ", ")
	return layout{
		columns: len(columns),
		names:   columns,
		dump:    fmt.Sprintf("SELECT %s FROM %s %s", list, quote(table), order),
		restorer: fmt.Sprintf("INSERT OR ABORT INTO %s (%s) VALUES (?%s)", quote(table), list,
			strings.Repeat(", ?", len(columns)-1)),
	}, nil
}

// snapshot is a read transaction on a connection of its own.
type snapshot struct {
	db       *DB
	conn     *conn
	state    state
	release  sync.Once
	copier   task // that may have been running when the snapshot began
	released task
}

// Snapshot implements [app.Database]. It only starts a read transaction: updates continue while another goroutine
// writes the snapshot, and SQLite's WAL keeps their writes until it is released.
func (db *DB) Snapshot() (app.Snapshot, error) {
	s := &snapshot{db: db, released: make(task)}
	err := db.use(func(c *conn) (err error) {
		if err := db.finishCopy(); err != nil { // the next commit then starts the WAL again, in spite of this reader
			return err
		}
		s.conn, err = connect(db.path, nil)
		if err != nil {
			return err
		}
		err = s.conn.exec("PRAGMA cache_size = 64") // it reads each page once
		if err == nil {
			s.state, err = db.beginReading(s.conn)
		}
		db.copy, s.copier = s.released, db.copier
		return err
	})
	if err != nil {
		if s.conn != nil {
			s.Release()
		}
		return nil, err
	}
	return s, nil
}

// Release copies the WAL that has accumulated, so that Apply need not.
func (s *snapshot) Release() {
	s.release.Do(func() {
		defer close(s.released)
		s.conn.close()
		s.copier.wait()
		s.db.copyWAL()
	})
}

// WriteTo writes the snapshot. Prime only skips a checkpoint if that fails, so a local fault also fails the DB.
func (s *snapshot) WriteTo(to io.Writer) (int64, error) {
	if s.released.ended() {
		return 0, errors.New("cannot write the snapshot: it has been released")
	}
	sum := &summingWriter{to: to}
	e := &encoder{bufio.NewWriterSize(sum, 64<<10)}
	err := s.dump(e, sum)
	if err == nil {
		err = e.Flush()
	}
	if err == nil {
		_, err = sum.Write(binary.BigEndian.AppendUint32(nil, sum.crc))
	}
	if err != nil && sum.err == nil {
		err = s.db.fail(err)
	}
	return sum.n, err
}

func (s *snapshot) dump(e *encoder, sum *summingWriter) error {
	objects, err := s.conn.objects()
	if err != nil {
		return err
	}
	_, _ = e.WriteString(snapshotMagic) // Flush returns the error
	_ = e.WriteByte(byte(s.state.format))
	fields := appendList(nil, s.state.values()...)
	_, _ = e.Write(fields[:len(fields)-1]) // the header has no tagEnd
	if s.state.format == format3 {
		tables := slices.DeleteFunc(slices.Clone(objects), func(o object) bool { return o.kind != "table" })
		if err := s.dumpLog(e, sum, tables); err != nil {
			return err
		}
		objects = objects[len(tables):]
	}
	for _, o := range objects {
		err := e.value(value{kind: tagText, bytes: []byte(o.sql)})
		if err == nil && o.kind == "table" {
			err = s.dumpRows(e, o.name)
		}
		if err != nil {
			return err
		}
	}
	_ = e.WriteByte(tagEnd)
	return s.dumpRows(e, "sqlite_sequence")
}

func (s *snapshot) dumpRows(e *encoder, table string) error {
	l, err := s.conn.layout(table)
	if err != nil {
		return err
	}
	err = s.conn.each(l.dump, nil, e.row)
	if err != nil {
		return err
	}
	return e.WriteByte(tagEnd)
}

type encoder struct{ *bufio.Writer }

func (e *encoder) row(row *stmt) error {
	for i := range row.columns {
		v, err := row.column(i)
		if err == nil {
			err = e.value(v)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (e *encoder) value(v value) error {
	_, _ = e.Write(appendPrefix(e.AvailableBuffer(), v)) // the next call returns the error
	_, err := e.Write(v.bytes)
	return err
}

func appendValue(b []byte, v value) []byte { return append(appendPrefix(b, v), v.bytes...) }

// appendPrefix appends a value without the bytes of its text or blob.
func appendPrefix(b []byte, v value) []byte {
	b = append(b, byte(v.kind))
	switch v.kind {
	case tagInteger:
		b = binary.AppendVarint(b, v.integer)
	case tagFloat:
		b = binary.BigEndian.AppendUint64(b, math.Float64bits(v.float))
	case tagText, tagBlob:
		b = binary.AppendUvarint(b, uint64(len(v.bytes)))
	}
	return b
}

// summingWriter computes the length and the checksum of what it passes on.
type summingWriter struct {
	to  io.Writer
	n   int64
	crc uint32
	err error
}

func (w *summingWriter) Write(b []byte) (n int, err error) {
	w.crc = crc32.Update(w.crc, castagnoli, b)
	n, w.err = w.to.Write(b)
	if w.err == nil && n < len(b) {
		w.err = io.ErrShortWrite
	}
	w.n += int64(n)
	return n, w.err
}
