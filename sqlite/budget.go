package sqlite

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// The budget of a call is counted in steps. docs/spec/sqlite.md explains the prices. They decide results, so they are
// part of rules 9, and a change needs a new protocol version.
const (
	defaultUpdateSteps  = 1_000_000
	stepsPerPayloadByte = 2
	advanceFactor       = 4          // of its budget, because Advance removes what many updates have written
	defaultQuerySteps   = 50_000_000 // also of an update under earlier rules

	statementSteps  = 32 // and one for every sqlBytesPerStep
	sqlBytesPerStep = 4
	resultRowSteps  = 4 // and one for each value

	searchWeight      = 5    // of an instruction, in a statement that can search b-trees repeatedly
	valueBytesPerStep = 128  // for each instruction, of the largest value that it could copy or compare
	skipBytesPerStep  = 2048 // for each instruction, of the values that it could have to skip

	levelsPerStep = 8 // for each instruction, of nested triggers and cascades, whose cursors SQLite searches

	newBytesPerStep   = 4
	oldBytesPerStep   = 64
	newEntrySteps     = 384 // of an entry of a table or an index, which may split a page
	oldEntrySteps     = 256 // of one that is removed, which may be on a page of its own
	nextEntrySteps    = 8   // of a new entry beside the previous one
	nextOldEntrySteps = 64  // of an existing one, whose page may be almost empty
)

// A call with a budget up to inMemorySteps keeps its temporary data in memory. Files would multiply its writes.
const inMemorySteps = advanceFactor * defaultUpdateSteps

// meter counts the steps of one call. Under earlier rules, a step is one instruction, and nothing else counts.
type meter struct {
	steps    int64 // that the call may still take; negative once it has exceeded its budget
	inMemory bool
	previous map[*btree]*entry // the last entry that the call has written to each

	// These belong to the running statement.
	weight   int64 // the steps of one instruction
	largest  int64 // bytes of the largest value that weight allows for
	interval int32 // instructions between two calls of onProgress
	charged  int64 // instructions so far
	pathCost int64 // of a row of json_each or json_tree
}

// entry identifies the place of a row in a table or an index.
type entry struct {
	rowID int64
	key   []byte
}

// spend charges steps, and reports whether the call is still within its budget.
func (m *meter) spend(steps int64) bool {
	m.steps = max(m.steps-steps, -1)
	return m.steps >= 0
}

// observe raises the weight of the statement's remaining instructions, which could handle a value of this size.
func (m *meter) observe(size int64) {
	if size > m.largest {
		m.weight += size/valueBytesPerStep - m.largest/valueBytesPerStep
		m.largest = size
	}
}

// The numbers of instructions between two calls of onProgress. An iteration of a recursive query has more than
// recursiveInterval.
const legacyInterval, pricedInterval, recursiveInterval = 1000, 32, 8

// start charges the fixed price of a statement, and sets the weight of its instructions.
func (m *meter) start(s *stmt, args []any) {
	m.weight, m.largest, m.interval, m.charged, m.pathCost = 1, 0, legacyInterval, 0, 0
	p := s.program
	if p == nil {
		return
	}
	m.interval = pricedInterval
	if p.recursive {
		m.interval = recursiveInterval
	}
	if p.searches > 1 {
		m.weight = searchWeight
	}
	var bound, skipped int64
	for _, arg := range args {
		bound += argumentSize(arg)
	}
	for _, i := range p.parameters {
		m.observe(argumentSize(args[i]))
	}
	for _, col := range p.loaded {
		m.observe(col.largest)
	}
	for _, col := range p.skipped {
		skipped += col.largest
	}
	m.weight += skipped / skipBytesPerStep
	m.spend(statementSteps + int64(len(s.sql))/sqlBytesPerStep + int64(len(args)) + bound/valueBytesPerStep)
}

func argumentSize(arg any) int64 {
	switch v := arg.(type) {
	case string:
		return int64(len(v))
	case []byte:
		return int64(len(v))
	}
	return 0
}

// runMetered runs a statement of a function of Rules, and charges m for it.
func (s *stmt) runMetered(m *meter, args []any, visit func(*stmt) error) error {
	m.start(s, args)
	if m.steps < 0 {
		return errSteps
	}
	c := s.c
	if c.interrupted != nil && c.interrupted() { // a short statement never calls onProgress
		return errInterrupted
	}
	lib.Xsqlite3_progress_handler(c.tls, c.db, m.interval, cFunc(onProgress), c.db)
	c.meter, c.running = m, s
	store := c.keepTemporaryDataInMemory(m.inMemory)
	mark := c.catalog.mark()
	s.undone = false
	instructions, err := s.run(args, visit)
	c.restoreTemporaryData(store)
	c.meter, c.running = nil, nil
	s.endInterruption()
	m.spend((instructions - m.charged) * m.weight)
	if s.undone {
		c.catalog.undo(mark)
	}
	if s.program != nil && lib.Xsqlite3_stmt_status(c.tls, s.handle, lib.SQLITE_STMTSTATUS_REPREPARE, 1) != 0 {
		return &sqlError{code: lib.SQLITE_SCHEMA, text: "the schema has changed outside a migration"}
	}
	return err
}

func onProgress(_ *libc.TLS, db uintptr) int32 {
	c := connOf(db)
	if m := c.meter; m != nil {
		m.observe(c.running.recursiveRowSize())
		m.charged += int64(m.interval)
		if !m.spend(int64(m.interval) * (m.weight + c.running.nesting()/levelsPerStep)) {
			c.refusal = cmp.Or(c.refusal, errSteps)
			c.running.beginInterruption()
			return 1
		}
	}
	return libc.Bool32(c.interrupted != nil && c.interrupted())
}

// onChange cannot abort the statement. After the last row ID, later rows may get random IDs, but no caller sees them.
func onChange(_ *libc.TLS, _, db uintptr, op int32, _, name uintptr, oldRowID, newRowID int64) {
	c := connOf(db)
	if local(c.refusal) {
		return
	}
	if newRowID == math.MaxInt64 {
		c.refusal = errLastRowID
	}
	logged := c.role == migrating && c.log.active()
	if c.catalog == nil || c.meter == nil && !logged {
		return
	}
	t := c.catalog.byName[string(libc.GoBytes(name, int(libc.Xstrlen(c.tls, name))))]
	if logged && !c.log.follows(t) { // the catalog may be out of date for it
		return
	}
	var err error
	if op != lib.SQLITE_INSERT {
		err = c.changeRow(t, oldRowID, removed)
	}
	if op != lib.SQLITE_DELETE && err == nil {
		err = c.changeRow(t, newRowID, added)
	}
	if err != nil {
		c.refusal = err
	}
}

// change says whether a row enters or leaves its table. An UPDATE does both.
type change int64

const added, removed change = 1, -1

// changeRow passes a row of the pre-update hook to the log of rows, and to the budget.
func (c *conn) changeRow(t *table, rowID int64, what change) error {
	c.row = c.row[:0]
	for _, col := range t.stored {
		v, err := c.changedValue(col, what)
		if err != nil {
			return err
		}
		c.row = append(c.row, v)
	}
	if c.log.follows(t) {
		c.log.note(t, rowID, what, c.row)
	}
	if c.meter != nil {
		c.chargeRow(t, rowID, what)
	}
	return nil
}

// chargeRow charges the bytes of c.row and its entries, and counts them and its large values.
func (c *conn) chargeRow(t *table, rowID int64, what change) {
	m := c.meter
	var rowBytes int64
	for i, v := range c.row {
		rowBytes += bytesPerValue + v.size()
		c.catalog.count(t.stored[i], v.size(), int64(what))
		if what == added {
			m.observe(v.size()) // the statement may read it again
		}
	}
	c.catalog.change(counts{table: t, by: rowBytes * int64(what)})
	var size int64
	for _, tree := range t.trees {
		if !c.running.program.written[tree] {
			continue
		}
		for _, col := range tree.columns {
			size += 8 + c.row[col.position].size()
		}
		m.spend(c.entryPrice(tree, rowID, what))
	}
	if what == added {
		m.spend(size / newBytesPerStep)
	} else {
		m.spend(size / oldBytesPerStep)
	}
}

// entryPrice is low if the entry of c.row must be beside the previous one, and thus mostly on the same page.
func (c *conn) entryPrice(tree *btree, rowID int64, what change) int64 {
	price, nextPrice := int64(newEntrySteps), int64(nextEntrySteps)
	if what == removed {
		price, nextPrice = oldEntrySteps, nextOldEntrySteps
	}
	if tree.order == byOtherKey {
		return price
	}
	key := c.key[:0]
	if tree.order == byColumns {
		for _, col := range tree.columns {
			key = c.row[col.position].appendKey(key)
		}
	}
	c.key = key
	m := c.meter
	if m.previous == nil {
		m.previous = map[*btree]*entry{}
	}
	last := m.previous[tree]
	switch {
	case last == nil:
		last = &entry{}
		m.previous[tree] = last
	case uint64(rowID-last.rowID+1) <= 2 && bytes.Equal(key, last.key):
		price = nextPrice
	}
	last.rowID, last.key = rowID, append(last.key[:0], key...)
	return price
}

// appendKey appends an encoding that does not depend on how SQLite has stored a whole number.
func (v cValue) appendKey(key []byte) []byte {
	switch v.kind() {
	case lib.SQLITE_NULL:
		return append(key, 0)
	case lib.SQLITE_INTEGER, lib.SQLITE_FLOAT:
		number := lib.Xsqlite3_value_double(v.tls, v.handle) + 0 // no negative zero
		return binary.LittleEndian.AppendUint64(append(key, 1), math.Float64bits(number))
	}
	return append(binary.AppendUvarint(append(key, 2), uint64(v.size())), bytes.TrimRight(v.bytes(), "\x00")...)
}
