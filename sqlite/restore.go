package sqlite

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"strings"
)

// restoreBytes is the amount of a snapshot that Restore loads in one transaction, by default.
const restoreBytes = 64 << 20

// RestoreAtomically makes each later Restore one transaction, so that programs that read the file never see a part of a
// snapshot, even after a crash. The WAL then grows to the size of the database. The command follow of package service
// calls it.
func (db *DB) RestoreAtomically() {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.restoreBytes = math.MaxInt64
}

// RestoreForReading makes each later Restore omit the hidden history of rows that a large database has, and leave no
// bytes of deleted rows in the file. The database then writes other snapshots than the cluster's, so no replica or
// follower may use it. The command unpack of package service calls it.
func (db *DB) RestoreForReading() {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.omitLog = true
}

// Restore implements [app.Database]. It checks the snapshot's format and checksum, and applies the rules for
// migrations to its schema. After an error, the database has no content.
func (db *DB) Restore(from io.Reader) error {
	var invalid error
	err := db.use(func(c *conn) error {
		// The original has checked its rows. The order of tables is not that of their foreign keys.
		err := cmp.Or(db.clear(), c.script("PRAGMA foreign_keys = OFF", "PRAGMA ignore_check_constraints = ON"))
		if err == nil {
			_, err = db.begin(true)
		}
		if err != nil {
			return err
		}
		source := &summingReader{from: from, page: db.rules.logLimits.page}
		buffer := bufio.NewReaderSize(source, 64<<10)
		r := &restorer{decoder: decoder{buffer}, buffer: buffer, db: db, source: source}
		invalid = r.restore()
		if local(invalid) {
			return invalid
		}
		switch {
		case invalid != nil:
			db.rollback()
			err = db.clear()
		case db.omitLog && r.state.format == format3:
			err = db.dropDeletedRows()
		}
		return cmp.Or(err, c.script("PRAGMA foreign_keys = ON", "PRAGMA ignore_check_constraints = OFF",
			"PRAGMA writable_schema = RESET"), db.publishStored())
	})
	if err == nil && invalid != nil {
		return fmt.Errorf("cannot restore the snapshot: %w", invalid)
	}
	return err
}

type restorer struct {
	decoder
	buffer    *bufio.Reader
	db        *DB
	source    *summingReader
	state     state // of the snapshot
	committed int64 // bytes of the snapshot
}

func (r *restorer) restore() error {
	c := r.db.conn
	s, err := r.header()
	if err != nil {
		return err
	}
	r.state = s
	if s.format == format3 {
		if err := r.restoreLog(); err != nil {
			return err
		}
	}
	if err := r.objects(); err != nil {
		return err
	}
	if err := c.exec("DELETE FROM sqlite_sequence"); err != nil { // the rows of the tables have filled it
		return err
	}
	if err := r.rows("sqlite_sequence"); err != nil {
		return err
	}
	rest, err := io.ReadAll(io.LimitReader(r, 5))
	if err != nil {
		return err
	}
	if len(rest) != 4 || binary.BigEndian.Uint32(rest) != r.source.crc {
		return errors.New("its checksum is wrong")
	}
	if s.rules9() {
		if err := c.useFormat2(); err != nil {
			return err
		}
	}
	if err := cmp.Or(c.checkSchema(), c.store(s)); err != nil {
		return err
	}
	switch err := c.useState(s); err {
	case nil:
	case errDamagedSizes:
		return errors.New("its header does not fit its schema")
	default:
		return err
	}
	if s.format == format3 {
		if err := cmp.Or(r.compareSizes(), r.finishLog()); err != nil {
			return err
		}
	}
	return r.commit()
}

func (r *restorer) commit() error {
	if err := r.db.commitSealed(r.state); err != nil {
		return err
	}
	return r.db.conn.checkpoint()
}

func (r *restorer) header() (state, error) {
	magic := make([]byte, len(snapshotMagic)+1)
	if _, err := io.ReadFull(r, magic); err != nil {
		return state{}, unexpected(err)
	}
	f := format(magic[len(snapshotMagic)])
	switch {
	case !bytes.HasPrefix(magic, []byte(snapshotMagic)):
		return state{}, errors.New("package sqlite has not written it; run the same application on all replicas")
	case stateFields[f] == 0:
		return state{}, fmt.Errorf("it has the unknown format %d; run the newer program", f)
	}
	fields := make([]any, stateFields[f])
	if err := r.values(fields); err != nil {
		return state{}, err
	}
	s, valid := parseState(fields)
	if !valid {
		return state{}, errors.New("its header is damaged")
	}
	if cause, remedy := r.db.mismatch(s); cause != "" {
		return state{}, fmt.Errorf("%s; %s", cause, remedy)
	}
	return s, nil
}

// objects creates the schema, and fills each table. Triggers follow all tables, so they do not fire.
func (r *restorer) objects() error {
	tablesMayFollow := r.state.format != format3
	return r.createObjects(func(o object) error {
		switch {
		case o.kind != "table":
			tablesMayFollow = false
			return nil
		case !tablesMayFollow:
			return fmt.Errorf("its table %s is out of order", o.name)
		}
		return r.rows(o.name)
	})
}

// createObjects runs a list of statements, and calls created after each.
func (r *restorer) createObjects(created func(object) error) error {
	for {
		end, err := r.atEnd()
		if end || err != nil {
			return err
		}
		v, err := r.value()
		if err != nil {
			return err
		}
		sql, _ := v.(string)
		o, err := r.db.conn.createObject(sql)
		if err == nil {
			err = created(o)
		}
		if err != nil {
			return err
		}
	}
}

// createObject runs a statement of a stored schema, and nothing else.
func (c *conn) createObject(sql string) (object, error) {
	errOther := errors.New("its schema has a statement that does not create exactly one object")
	if !strings.HasPrefix(sql, "CREATE ") {
		return object{}, errOther
	}
	s, err := c.prepare(restoring, sql)
	if err != nil {
		return object{}, err
	}
	_, err = s.run(nil, nil)
	s.release()
	if err != nil {
		return object{}, err
	}
	last, err := c.selectObjects(ownObjects + "ORDER BY rowid DESC LIMIT 1")
	if err != nil {
		return object{}, err
	}
	if len(last) != 1 || last[0].sql != sql {
		return object{}, errOther
	}
	return last[0], nil
}

func (r *restorer) rows(table string) error {
	l, err := r.db.conn.layout(table)
	if err != nil {
		return err
	}
	return r.insertRows(table, l.columns, l.restorer)
}

func (r *restorer) insertRows(table string, columns int, insert string) error {
	row := make([]any, columns)
	for {
		end, err := r.atEnd()
		if end || err != nil {
			return err
		}
		if err := r.values(row); err != nil {
			return err
		}
		if err := r.db.conn.exec(insert, row...); err != nil {
			return fmt.Errorf("table %s: %w", table, err)
		}
		if err := r.commitIfDue(); err != nil {
			return err
		}
	}
}

func (r *restorer) commitIfDue() error {
	if r.source.n-r.committed < r.db.restoreBytes {
		return nil
	}
	r.committed = r.source.n
	if err := r.commit(); err != nil {
		return err
	}
	_, err := r.db.begin(true)
	return err
}

// decoder reads values.
type decoder struct{ byteReader }

type byteReader interface {
	io.Reader
	io.ByteScanner
}

// list appends values up to the end of their list, which is at most as large as an entry of the largest row.
func (r decoder) list(to []any) ([]any, error) {
	const maxValues = 1 << 16
	for size := 0; size <= maxValueBytes && len(to) <= maxValues; {
		end, err := r.atEnd()
		if end || err != nil {
			return to, err
		}
		v, err := r.value()
		if err != nil {
			return nil, err
		}
		to, size = append(to, v), size+int(argumentSize(v))
	}
	return nil, errors.New("it has a list of values that is larger than any row")
}

// atEnd consumes the end of a list, if that is next.
func (r decoder) atEnd() (bool, error) {
	tag, err := r.ReadByte()
	if err != nil || tag == tagEnd {
		return err == nil, unexpected(err)
	}
	return false, r.UnreadByte()
}

func (r decoder) values(to []any) (err error) {
	for i := 0; i < len(to) && err == nil; i++ {
		to[i], err = r.value()
	}
	return err
}

func (r decoder) value() (v any, err error) {
	tag, err := r.ReadByte()
	switch {
	case err != nil, tag == tagNull:
	case tag == tagInteger:
		v, err = binary.ReadVarint(r)
	case tag == tagFloat:
		var f float64
		err = binary.Read(r, binary.BigEndian, &f)
		v = f
	case tag == tagBlob:
		v, err = r.bytes()
	case tag == tagText:
		var b []byte
		b, err = r.bytes()
		v = string(b)
	default:
		err = fmt.Errorf("it has a value with the unknown tag %d", tag)
	}
	return v, unexpected(err)
}

func (r decoder) bytes() ([]byte, error) {
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	if n > maxValueBytes {
		return nil, fmt.Errorf("it has a value of %d bytes, and the limit is %d", n, maxValueBytes)
	}
	b := make([]byte, n)
	_, err = io.ReadFull(r, b)
	return b, err
}

func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// summingReader computes the checksum of all but the last four bytes that it has passed on. No read crosses the
// start of a page, so that a buffer takes no part of it.
type summingReader struct {
	from io.Reader
	page int64
	n    int64
	crc  uint32
	held []byte
}

func (r *summingReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b[:min(int64(len(b)), r.page-r.n%r.page)])
	r.n += int64(n)
	r.held = append(r.held, b[:n]...)
	summed := max(len(r.held)-4, 0)
	r.crc = crc32.Update(r.crc, castagnoli, r.held[:summed])
	r.held = r.held[:copy(r.held, r.held[summed:])]
	return n, err
}
