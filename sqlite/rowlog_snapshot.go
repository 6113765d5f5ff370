package sqlite

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/vfs"
)

// dumpLog writes what follows the header in format 3, up to the objects that are no tables.
func (s *snapshot) dumpLog(e *encoder, sum *summingWriter, tables []object) error {
	l := &s.conn.log
	l.limits = s.db.rules.logLimits
	if err := s.conn.useState(s.state); err != nil {
		return err
	}
	sweep, err := l.cursor(sweepPlace)
	fill, fillErr := l.cursor(fillPlace)
	if err := cmp.Or(err, fillErr); err != nil {
		return err
	}
	var schema []any
	for _, t := range tables {
		schema = append(schema, t.sql)
	}
	_, _ = e.Write(slices.Concat(appendList(nil, schema...), sweep.encode(), fill.encode())) // Flush returns the error
	size := l.limits.page
	_, _ = e.Write(make([]byte, padding(sum.n+int64(e.Buffered()), size)))
	if err := e.Flush(); err != nil {
		return err
	}
	digests, err := l.writePages(sum)
	if err != nil {
		return err
	}
	tail, err := l.readPage(l.end/size, l.end%size)
	if err != nil {
		return err
	}
	_, _ = e.Write(appendList(nil, int64(digests), tail))
	for t := l.tableFrom(fill.table); t != nil; t = l.tableFrom(t.number + 1) {
		if t.number != fill.table {
			fill.key = nil
		}
		if _, err := s.conn.scan(t, fill.key, e.row); err != nil {
			return err
		}
		_ = e.WriteByte(tagEnd)
	}
	return nil
}

func padding(offset, page int64) int64 { return (page - offset%page) % page }

// writePages writes the complete pages past the checksum, and returns the checksum of their digests.
func (l *rowLog) writePages(to *summingWriter) (crc uint32, err error) {
	const atOnce = 1024
	var digests [][32]byte
	for page, end := l.firstPage, l.end/l.limits.page; page < end; {
		count := min(atOnce, end-page)
		digests = digests[:0]
		err := l.c.each("SELECT digest FROM sqlite_prime_pages WHERE page >= ? AND page < ? ORDER BY page",
			[]any{page, page + count}, func(s *stmt) error {
				v, err := s.column(0)
				if len(v.bytes) == 32 {
					digests, crc = append(digests, [32]byte(v.bytes)), crc32.Update(crc, castagnoli, v.bytes)
				}
				return err
			})
		if err != nil || int64(len(digests)) != count {
			return 0, cmp.Or[error](err, errDamagedLog)
		}
		for _, digest := range digests {
			if err := l.writePage(to, page, digest); err != nil {
				return 0, err
			}
			page++
		}
	}
	return crc, nil
}

func (l *rowLog) writePage(to *summingWriter, page int64, digest [32]byte) error {
	var fault error
	load := func() (b []byte, _ error) {
		b, fault = l.readPage(page, l.limits.page)
		if fault == nil && pageDigest(b) != digest {
			fault = errDamagedLog
		}
		return b, fault
	}
	var err error
	if l.limits.page == app.PageBytes {
		err = app.WritePage(to.to, digest, load)
	} else { // in a test
		b, _ := load()
		_, err = to.to.Write(b)
	}
	if fault != nil { // not the writer's, so it fails the DB
		return fault
	}
	if err == nil {
		to.n += l.limits.page
	}
	to.err = err
	return err
}

var errInvalidLog = errors.New("its log of rows is invalid")

// restoreLog is the inverse of dumpLog.
func (r *restorer) restoreLog() error {
	l := &r.db.conn.log
	if err := r.logTables(); err != nil {
		return err
	}
	if !l.load(r.state.log) || !l.valid() {
		return errInvalidLog
	}
	if _, err := r.cursor(sweepPlace); err != nil {
		return err
	}
	fill, err := r.cursor(fillPlace)
	if err != nil {
		return err
	}
	if fill.table != l.fillTable {
		return errInvalidLog
	}
	if _, err := r.buffer.Discard(int(padding(r.source.n-int64(r.buffer.Buffered()), l.limits.page))); err != nil {
		return unexpected(err)
	}
	if err := r.replay(); err != nil {
		return err
	}
	for t := l.tableFrom(fill.table); t != nil; t = l.tableFrom(t.number + 1) {
		if err := r.insertRows(t.name, t.access.columns, t.access.put); err != nil {
			return err
		}
	}
	return nil
}

// finishLog leaves a database of format 2 if the log's chunks have not been stored.
func (r *restorer) finishLog() error {
	if !r.db.omitLog {
		return nil
	}
	c := r.db.conn
	c.log.logHead = logHead{}
	return c.script("DELETE FROM sqlite_prime_pages", "DELETE FROM sqlite_prime_places",
		"UPDATE prime_state SET log = x''")
}

// dropDeletedRows rewrites the file after a restore that has replayed deleted rows. PRAGMA secure_delete would miss the
// copies that SQLite leaves when it moves rows between pages.
func (db *DB) dropDeletedRows() error {
	c := db.conn
	if err := db.adopt(false); err != nil {
		return err
	}
	c.setCatalog(nil) // the root pages change
	// With this flag, VACUUM keeps all row IDs, as VACUUM INTO does.
	flags := &cStruct[lib.Tsqlite3](c.db).FmDbFlags
	*flags |= lib.DBFLAG_VacuumInto
	err := c.exec("VACUUM")
	*flags &^= lib.DBFLAG_VacuumInto
	if err != nil {
		return err
	}
	return cmp.Or(c.script(createSequence...), db.adopt(true), c.checkpoint())
}

// compareSizes reports tables whose rows differ from the snapshot's sizes, as they would if the log had lost some. That
// is no reason to refuse the snapshot: the sizes are running totals, and an error in them must not make all backups
// useless. A newer SQLite can also compute another value for a stored generated column.
func (r *restorer) compareSizes() error {
	c := r.db.conn
	measured, err := c.readCatalog(r.state.applied)
	if err != nil {
		return err
	}
	for i, t := range measured.tables {
		if err := c.measure(measured, t); err != nil {
			return err
		}
		if want := c.catalog.tables[i].bytes; t.bytes != want {
			r.db.rules.Log.Error("sqlite: a restored table differs from its recorded size, and may lack rows; compare "+
				"it with a replica that was not restored, and report this as a bug", "table", t.name, "bytes", t.bytes,
				"recorded", want)
			if err := r.db.markIncomplete(); err != nil {
				return &sqlError{lib.SQLITE_IOERR, err.Error(), err}
			}
		}
	}
	return nil
}

// incompleteSuffix names the empty file that keeps warnRestore across restarts. Measuring all tables again would delay
// each start.
const incompleteSuffix = "-incomplete"

func (db *DB) markIncomplete() error {
	return cmp.Or(vfs.WriteDurably(db.path+incompleteSuffix, func(io.Writer) error { return nil }), db.checkIncomplete())
}

// checkIncomplete raises warnRestore if the database is marked.
func (db *DB) checkIncomplete() error {
	marked, err := vfs.Exists(db.path + incompleteSuffix)
	if marked {
		db.warn(warnRestore, "a restored table differs from its recorded size, and may lack rows; see the log, and "+
			"compare it with a replica that was not restored; if they are equal, remove the file *"+incompleteSuffix+
			" beside the database, and restart")
	}
	return err
}

// unmarkIncomplete follows the removal of all rows.
func (db *DB) unmarkIncomplete() error {
	db.resolve(warnRestore)
	if err := vfs.Remove(db.path + incompleteSuffix); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// logTables creates the tables, and their catalog.
func (r *restorer) logTables() error {
	c := r.db.conn
	if err := c.script(logSchema...); err != nil {
		return err
	}
	err := r.createObjects(func(o object) error {
		if o.kind != "table" {
			return fmt.Errorf("its %s %s is out of order", o.kind, o.name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	cat, err := c.readCatalog(-1) // useState replaces it, once the indexes exist
	if err != nil {
		return err
	}
	c.setCatalog(cat)
	return c.readAccesses()
}

// valid checks the head of a snapshot.
func (l *rowLog) valid() bool {
	seen := map[int64]bool{0: true}
	for _, t := range l.c.catalog.tables {
		if seen[t.number] || t.number > l.lastTable {
			return false
		}
		seen[t.number] = true
	}
	size := l.limits.page
	ordered := l.firstPage <= l.start/size && l.start <= l.end && l.nextMark <= l.end/size+1
	return ordered && l.credit < l.limits.step && min(l.credit, l.debt) > -8*maxValueBytes
}

func (r *restorer) cursor(which int64) (place, error) {
	values, err := r.list(nil)
	if err != nil {
		return place{}, err
	}
	l := &r.db.conn.log
	p, valid := l.placeOf(values)
	if !valid {
		return place{}, errInvalidLog
	}
	return p, l.storePlace(which, p)
}

// replay stores the log, and applies its entries. After those of each call, the tables have a subset of the rows that
// the original had then. So a row that INSERT OR REPLACE removes for a unique constraint has a later entry.
func (r *restorer) replay() error {
	l := &r.db.conn.log
	pages := &logReader{r: r, next: l.firstPage, buffer: make([]byte, l.limits.page)}
	buffered := bufio.NewReader(pages)
	if _, err := io.CopyN(io.Discard, buffered, l.start-l.firstPage*l.limits.page); err != nil {
		return unexpected(err)
	}
	var entry []any
	for {
		_, err := buffered.Peek(1)
		if err == io.EOF {
			return nil
		}
		offset := pages.offset - int64(buffered.Buffered())
		if err == nil {
			entry, err = decoder{buffered}.list(entry[:0])
		}
		if err == nil && len(entry) > 0 {
			err = l.apply(offset, entry)
		}
		if err != nil {
			return err
		}
	}
}

func (l *rowLog) apply(offset int64, entry []any) error {
	if entry[0] == entryMark {
		mark, valid := l.placeOf(entry[1:])
		if !valid {
			return errInvalidLog
		}
		return l.storePlace(offset, mark)
	}
	if len(entry) < 3 || entry[0] != entryPut && entry[0] != entryDelete {
		return errInvalidLog
	}
	number, _ := entry[1].(int64)
	switch t, values := l.table(number), entry[2:]; {
	case number < 1 || number > l.lastTable:
	case t == nil: // it has been dropped, or has a new number
		return nil
	case entry[0] == entryPut && len(values) == t.access.columns:
		return l.c.exec(t.access.put, values...)
	case entry[0] == entryDelete && len(values) == len(t.access.key):
		return l.c.exec(t.access.remove, values...)
	}
	return errInvalidLog
}

// logReader reads the pages of a snapshot and the tail that follows them, and stores them.
type logReader struct {
	r            *restorer
	next, offset int64 // page; in the log, of the next byte
	buffer, rest []byte
	crc          uint32 // of the digests
}

func (p *logReader) Read(b []byte) (int, error) {
	l := &p.r.db.conn.log
	for last := l.end / l.limits.page; len(p.rest) == 0; p.next++ {
		if p.next > last {
			return 0, io.EOF
		}
		read := p.readPage
		if p.next == last {
			read = p.readTail
		}
		p.offset = p.next * l.limits.page
		err := read(l)
		if err == nil && len(p.rest) > 0 && !p.r.db.omitLog {
			err = l.storeChunk(p.offset, p.rest)
		}
		if err == nil {
			err = p.r.commitIfDue()
		}
		if err != nil {
			p.rest = nil
			return 0, unexpected(err)
		}
	}
	n := copy(b, p.rest)
	p.rest, p.offset = p.rest[n:], p.offset+int64(n)
	return n, nil
}

func (p *logReader) readPage(l *rowLog) (err error) {
	source := p.r.source
	if len(p.buffer) == app.PageBytes {
		err = new(app.Page).Read(source.from, (*[app.PageBytes]byte)(p.buffer))
	} else { // in a test
		_, err = io.ReadFull(source.from, p.buffer)
	}
	if err != nil {
		return err
	}
	source.n += l.limits.page
	digest := pageDigest(p.buffer)
	p.rest, p.crc = p.buffer, crc32.Update(p.crc, castagnoli, digest[:])
	return l.storeDigest(p.next, digest)
}

func (p *logReader) readTail(l *rowLog) error {
	values, err := p.r.list(nil)
	if err != nil {
		return err
	}
	if len(values) != 2 || values[0] != int64(p.crc) {
		return errors.New("the checksum of its pages is wrong")
	}
	p.rest, _ = values[1].([]byte)
	if int64(len(p.rest)) != l.end%l.limits.page {
		return errInvalidLog
	}
	return nil
}
