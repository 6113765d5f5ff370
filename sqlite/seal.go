package sqlite

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/internal/apply/database"
)

// Each commit seals the file's header against other programs. docs/spec/sqlite-file.md describes the fields.
//
// Under rules 9, the write version makes the file read-only for every other connection. Under earlier rules, release
// 1.9.0 must be able to write, so writes can only be detected: the header's page count is 0, which is valid, and SQLite
// corrects it in every write transaction.

// header is the start of the file's first page.
type header [100]byte

// The offsets of its fields.
const (
	atWriteVersion = 18
	atReadVersion  = 19
	atPages        = 28
	atCacheSize    = 48 // VACUUM keeps it, so it shows that the file once had a seal
	atSealedPages  = 72 // reveals a truncated file while atPages is 0
	atEngine       = 76 // the SQLite that has computed the indexes and generated columns
)

const (
	readOnlyVersion = 3
	sealedCacheSize = 2003 // pages; only other programs use this suggestion
)

func (h *header) get(at int) uint32    { return binary.BigEndian.Uint32(h[at:]) }
func (h *header) put(at int, v uint32) { binary.BigEndian.PutUint32(h[at:], v) }
func (h *header) readOnly() bool       { return h[atWriteVersion] == readOnlyVersion }

// sealed returns the header with the seal of a file of that many pages.
func (h *header) sealed(pages uint32, readOnly bool) header {
	s := *h
	s.put(atCacheSize, sealedCacheSize)
	s.put(atEngine, crc32.ChecksumIEEE([]byte(linkedEngine)))
	s.put(atPages, 0)
	s.put(atSealedPages, pages)
	s[atWriteVersion] = s[atReadVersion]
	if readOnly {
		s.put(atPages, pages)
		s.put(atSealedPages, 0)
		s[atWriteVersion] = readOnlyVersion
	}
	return s
}

// tree returns the b-tree of the database, and its header in SQLite's cache. A transaction must have read from it.
func (c *conn) tree() (*lib.TBtShared, *header) {
	tree := c.sharedTree()
	return tree, cStruct[header](cStruct[lib.TMemPage](tree.FpPage1).FaData)
}

func (c *conn) sealIntact() bool {
	tree, h := c.tree()
	return *h == h.sealed(tree.FnPage, h.readOnly())
}

// setHeader writes the header within a write transaction, unless it is unchanged.
func (c *conn) setHeader(next header) error {
	tree, h := c.tree()
	if *h == next {
		return nil
	}
	page := slices.Clone(libc.GoBytes(cStruct[lib.TMemPage](tree.FpPage1).FaData, int(tree.FpageSize)))
	copy(page, next[:])
	return c.exec("UPDATE sqlite_dbpage SET data = ? WHERE pgno = 1", page)
}

// begin starts a transaction that may write in spite of the seal, and returns the state. With lock, it takes the write
// lock at once, as BEGIN IMMEDIATE would.
func (db *DB) begin(lock bool) (s state, err error) {
	c := db.conn
	for waited := int32(0); ; waited++ {
		s, err = db.beginReading(c)
		if err == nil {
			err = db.allowWrites()
		}
		if err == nil && lock {
			err = c.lockForWriting()
		}
		// SQLite does not wait for the lock within a transaction. Even a reader takes it for a moment.
		e, failed := errors.AsType[*sqlError](err)
		if !failed || e.code != lib.SQLITE_BUSY || waited >= cStruct[lib.Tsqlite3](c.db).FbusyTimeout {
			return s, err
		}
		db.rollback()
		lib.Xsqlite3_sleep(c.tls, 1)
	}
}

// beginReading starts a transaction on any connection to the file, and fails the DB if another program has written.
func (db *DB) beginReading(c *conn) (state, error) {
	if err := c.exec("BEGIN"); err != nil {
		return state{}, err
	}
	s, err := c.state() // the first read fixes what the transaction sees
	if err == nil && db.trust == trusted && !c.sealIntact() {
		err = db.stop(fmt.Errorf("cannot use the %s: another program has written to it; stop that program, and "+
			"restart, so that the database is rebuilt from the cluster", db))
	}
	return s, err
}

// allowWrites clears the flag that SQLite sets at the start of each transaction if the write version is unknown.
func (db *DB) allowWrites() error {
	c := db.conn
	tree, _ := c.tree()
	if tree.FbtsFlags&lib.BTS_READ_ONLY == 0 {
		return nil
	}
	tree.FbtsFlags &^= lib.BTS_READ_ONLY
	// SQLite omits CHECK constraints from a schema that it loads while the flag is set.
	schema := cStruct[lib.TSchema](tree.FpSchema)
	if db.writableSchema == (loadedSchema{true, schema.FiGeneration}) {
		return nil
	}
	err := c.script("PRAGMA writable_schema = RESET", "SELECT 1 FROM prime_state")
	db.writableSchema = loadedSchema{err == nil, schema.FiGeneration}
	return err
}

// loadedSchema identifies one load of the schema into memory. SQLite counts how often it has discarded one.
type loadedSchema struct {
	valid      bool
	generation int32
}

// lockForWriting hides the seal's page count from SQLite meanwhile. Otherwise each commit would write the first page.
func (c *conn) lockForWriting() error {
	tree, h := c.tree()
	if pages := h.get(atPages); pages == 0 {
		h.put(atPages, tree.FnPage)
		defer h.put(atPages, 0)
	}
	return c.exec("DELETE FROM prime_state WHERE false")
}

// commitSealed commits a transaction of begin. A cleared database stays read-only until its next state decides.
func (db *DB) commitSealed(s state) error {
	if db.trust == trusted {
		tree, h := db.conn.tree()
		if err := db.conn.setHeader(h.sealed(tree.FnPage, s.rules9() || s.attempted == 0 && h.readOnly())); err != nil {
			return err
		}
	}
	db.conn.shrinkWAL()
	return db.conn.exec("COMMIT")
}

// trust says whether the content of the file follows from the cluster's records alone.
type trust int

const (
	unchecked trust = iota // until Open or Clear has sealed the file
	trusted
	suspect // until Clear; it executes no records
)

// adopt seals a file that has no seal yet.
func (db *DB) adopt(readOnly bool) error {
	db.trust = unchecked
	if _, err := db.begin(true); err != nil {
		return err
	}
	tree, h := db.conn.tree()
	if err := db.conn.setHeader(h.sealed(tree.FnPage, readOnly)); err != nil {
		return err
	}
	db.trust = trusted
	return db.conn.exec("COMMIT")
}

// examine decides at Open whether the file can be resumed.
func (db *DB) examine() error {
	c := db.conn
	if err := c.exec("PRAGMA journal_mode = WAL"); err != nil { // a copy may have another mode
		return err
	}
	s, err := db.beginReading(c)
	if err != nil {
		return err
	}
	_, h := c.tree()
	var why string
	switch {
	case c.sealIntact():
		db.trust = trusted
		return c.exec("COMMIT")
	case h.get(atEngine) != 0 && h.get(atEngine) != crc32.ChecksumIEEE([]byte(linkedEngine)):
		why = "another version of SQLite has written it"
	case h.get(atCacheSize) == sealedCacheSize:
		why = "another program, or release 1.9.0 after a downgrade, has written to it"
	default:
		why, err = db.examineUnsealed(s)
	}
	if err := cmp.Or(err, c.exec("COMMIT")); err != nil {
		return err
	}
	if why == "" {
		return db.adopt(s.rules9())
	}
	db.rules.Log.Warn("sqlite: the database will be rebuilt from the cluster", "file", db.path, "why", why)
	return db.distrust()
}

// examineUnsealed returns the trace of another program in a file of release 1.9.0, if it finds one. Only the comparison
// of checkpoints reveals changed rows.
func (db *DB) examineUnsealed(s state) (why string, err error) {
	first, err := db.conn.texts("SELECT name FROM sqlite_schema ORDER BY rowid LIMIT 1")
	switch {
	case err != nil:
		return "", err
	case first[0] != "sqlite_sequence": // VACUUM moves it behind the tables, or drops it
		return "another program has run VACUUM on it, which changes row IDs", nil
	case linkedEngine != firstEngine:
		return "another version of SQLite has written it", nil
	}
	got, err := db.conn.objects()
	if err != nil {
		return "", err
	}
	want, err := db.schemaOf(s)
	switch {
	case local(err):
		return "", err
	case err == nil && !slices.Equal(got, want): // without rows, a script may fail that has succeeded with them
		return "its schema is not that of the migrations, as after ANALYZE or with the tables of a backup tool", nil
	}
	return "", nil
}

// schemaOf returns the objects that the applied migrations create.
func (db *DB) schemaOf(s state) ([]object, error) {
	c, err := connectMemory()
	if err != nil {
		return nil, err
	}
	defer c.close()
	history, _ := db.migrations.continuing(s)
	if err := c.exec("BEGIN"); err != nil {
		return nil, err
	}
	for _, script := range history.scripts[:s.applied] {
		if err := c.migrate(script, nil); err != nil {
			return nil, err
		}
	}
	return c.objects()
}

// createSequence creates sqlite_sequence, which a snapshot needs, and which VACUUM drops if no table uses it.
var createSequence = []string{`CREATE TABLE "prime_state counter" (id INTEGER PRIMARY KEY AUTOINCREMENT)`,
	`DROP TABLE "prime_state counter"`}

// distrust invalidates the position, and leaves the rows. Prime clears the database only once it has a replacement, and
// first saves its snapshot if that may be the only copy of any record.
func (db *DB) distrust() error {
	c := db.conn
	db.trust = suspect
	s, err := db.begin(true)
	if err != nil {
		return err
	}
	s.position = database.Suspect(s.position)
	// Restore refuses statistics.
	err = cmp.Or(c.script(createSequence...),
		c.script("DROP TABLE IF EXISTS sqlite_stat1", "DROP TABLE IF EXISTS sqlite_stat4"))
	if err == nil {
		err = c.storePosition(s)
	}
	if err != nil {
		return err
	}
	_, h := c.tree()
	broken := *h // so that the next Open decides the same
	broken.put(atCacheSize, sealedCacheSize)
	broken.put(atSealedPages, math.MaxUint32)
	if err := c.setHeader(broken); err != nil {
		return err
	}
	return c.exec("COMMIT")
}
