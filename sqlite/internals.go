package sqlite

import (
	"sync"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// The budget needs more than SQLite's interface offers. This file reads and changes SQLite's own structures, which is
// safe only because Open refuses any version but the tested one.

// instruction is an instruction of SQLite's virtual machine.
type instruction = lib.TVdbeOp

// operand returns the operand P4, if it is a pointer.
func operand(op *instruction) *uintptr { return (*uintptr)(unsafe.Pointer(&op.Fp4)) }

// callOf returns the context of an instruction that calls a scalar function.
func callOf(op *instruction) *lib.Tsqlite3_context {
	return cStruct[lib.Tsqlite3_context](*operand(op))
}

func (s *stmt) machine() *lib.TVdbe { return cStruct[lib.TVdbe](s.handle) }

// routines returns the instructions of the statement, and of each of its triggers and foreign key actions.
func (s *stmt) routines() [][]instruction {
	vm := s.machine()
	all := [][]instruction{unsafe.Slice(cStruct[instruction](vm.FaOp), vm.FnOp)}
	for next := vm.FpProgram; next != 0; {
		sub := cStruct[lib.TSubProgram](next)
		all, next = append(all, unsafe.Slice(cStruct[instruction](sub.FaOp), sub.FnOp)), sub.FpNext
	}
	return all
}

// Two of a statement's flags, which are bit fields after its state.
const usesJournalFlag, readOnlyFlag = 0x20, 0x40

func (s *stmt) flags() *uint16 {
	return (*uint16)(unsafe.Add(unsafe.Pointer(&s.machine().FeVdbeState), 1))
}

// useStatementJournal lets SQLite undo the statement alone after any error but an interruption.
func (s *stmt) useStatementJournal() { *s.flags() |= usesJournalFlag }

// undoesChanges reports whether SQLite has undone the changes of a statement that has just failed.
func (s *stmt) undoesChanges() bool {
	return *s.flags()&usesJournalFlag != 0 && s.machine().FerrorAction != lib.OE_Fail
}

// beginInterruption keeps the transaction when onProgress interrupts a write. SQLite would roll it all back, unless
// the statement only reads. That protects against an interruption within an instruction, but onProgress runs between
// two, and the call's savepoint undoes the statement.
func (s *stmt) beginInterruption() {
	if s.machine().FeVdbeState == lib.VDBE_RUN_STATE && *s.flags()&readOnlyFlag == 0 {
		*s.flags() |= readOnlyFlag
		cStruct[lib.Tsqlite3](s.c.db).FnVdbeWrite--
	}
}

// endInterruption follows each run.
func (s *stmt) endInterruption() {
	if s.writes {
		*s.flags() &^= readOnlyFlag
	}
}

// recursiveRowSize returns the size of the row that a recursive query is processing. The operator || can make each
// row larger than the previous one, and calls no function.
func (s *stmt) recursiveRowSize() (size int64) {
	vm := s.machine()
	if s.program == nil || !s.program.recursive || vm.FeVdbeState != lib.VDBE_RUN_STATE {
		return 0
	}
	for _, register := range s.program.rows[cStruct[instruction](vm.FaOp)] {
		v := cValue{s.c.tls, vm.FaMem + uintptr(register)*unsafe.Sizeof(lib.TMem{})}
		size = max(size, v.size())
	}
	return size
}

// keepTemporaryDataInMemory returns the argument of restoreTemporaryData. PRAGMA temp_store fails in a transaction.
func (c *conn) keepTemporaryDataInMemory(on bool) (previous uint8) {
	const memory = 2
	store := &cStruct[lib.Tsqlite3](c.db).Ftemp_store
	previous = *store
	if on {
		*store = memory
	}
	return previous
}

func (c *conn) restoreTemporaryData(previous uint8) {
	cStruct[lib.Tsqlite3](c.db).Ftemp_store = previous
}

// nesting returns the number of triggers and foreign key actions that are running, as far as they are priced.
func (s *stmt) nesting() int64 {
	if s.program == nil {
		return 0
	}
	return int64(s.machine().FnFrame)
}

// sharedTree returns the b-tree of the database.
func (c *conn) sharedTree() *lib.TBtShared {
	main := cStruct[lib.TDb](cStruct[lib.Tsqlite3](c.db).FaDb)
	return cStruct[lib.TBtShared](cStruct[lib.TBtree](main.FpBt).FpBt)
}

func (c *conn) pager() *lib.TPager { return cStruct[lib.TPager](c.sharedTree().FpPager) }

// memoryJournalMethods returns the methods of SQLite's journals in memory, or 0 after an error.
var memoryJournalMethods = sync.OnceValue(func() uintptr {
	c, err := connect(":memory:", nil)
	if err != nil {
		return 0
	}
	defer c.close()
	_ = c.script("BEGIN", "CREATE TABLE t (x)") // after an error, the journal has no methods
	return cStruct[lib.TMemJournal](c.pager().Fjfd).FpMethod
})

// keepJournalInMemory opens the journal of savepoints, unless the transaction has already done so. SQLite would give it
// chunks of 1 KiB, and walks through all of them after each statement.
func (c *conn) keepJournalInMemory() {
	const chunkBytes, neverSpill = 16<<10 - 32, -1
	if journal := cStruct[lib.TMemJournal](c.pager().Fsjfd); journal.FpMethod == 0 {
		*journal = lib.TMemJournal{FpMethod: memoryJournalMethods(), FnChunkSize: chunkBytes, FnSpill: neverSpill}
	}
}

// preferBuiltins decides whether new statements use SQLite's count(*), or that of this package.
func (c *conn) preferBuiltins(on bool) {
	flags := &cStruct[lib.Tsqlite3](c.db).FmDbFlags
	*flags &^= lib.DBFLAG_PreferBuiltin
	if on {
		*flags |= lib.DBFLAG_PreferBuiltin
	}
}

// cValue is a value that SQLite owns. Its methods do not convert it, unlike those of SQLite's interface.
type cValue struct {
	tls    *libc.TLS
	handle uintptr
}

func (v cValue) kind() int32 { return lib.Xsqlite3_value_type(v.tls, v.handle) }

// size returns the bytes of a text or a blob, and 0 for other values.
func (v cValue) size() int64 {
	const number = lib.MEM_Null | lib.MEM_Int | lib.MEM_Real | lib.MEM_IntReal
	mem := cStruct[lib.TMem](v.handle)
	switch {
	case mem.Fflags&number != 0, mem.Fflags&(lib.MEM_Str|lib.MEM_Blob) == 0:
		return 0
	case mem.Fflags&lib.MEM_Zero != 0:
		return int64(mem.Fn) + int64(*(*int32)(unsafe.Pointer(&mem.Fu)))
	}
	return int64(mem.Fn)
}

// bytes returns a text or a blob. It may lack the last zeros of a blob.
func (v cValue) bytes() []byte {
	mem := cStruct[lib.TMem](v.handle)
	if v.size() == 0 || mem.Fn == 0 {
		return nil
	}
	return libc.GoBytes(mem.Fz, int(mem.Fn))
}

// unpackAllFields must precede the first value that the hook reads. SQLite expects a field for each column, but the key
// of a table WITHOUT ROWID can repeat a column with another collation. It returns the number of those repetitions.
func unpackAllFields(hook *lib.TPreUpdate) (repeated int) {
	if hook.FpPk == 0 {
		return 0
	}
	fields, info := cStruct[lib.TIndex](hook.FpPk).FnColumn, cStruct[lib.TKeyInfo](hook.FpKeyinfo)
	info.FnKeyField = max(info.FnKeyField, fields)
	return int(fields) - int(cStruct[lib.TTable](hook.FpTab).FnNVCol)
}

// changedValue returns a value of the row that the pre-update hook reports.
func (c *conn) changedValue(col *column, what change) (cValue, error) {
	out := c.tls.Alloc(8)
	defer c.tls.Free(8)
	hook := cStruct[lib.TPreUpdate](cStruct[lib.Tsqlite3](c.db).FpPreUpdate)
	repeated := unpackAllFields(hook)
	var rc int32
	if what == added {
		rc = lib.Xsqlite3_preupdate_new(c.tls, c.db, col.id, out)
	} else {
		rc = lib.Xsqlite3_preupdate_old(c.tls, c.db, col.id, out)
	}
	// INSERT ... SELECT * can copy a row that lacks an added column, unless Restore has stored it. SQLite supplies the
	// column's default only for an old row.
	inserted := rc == lib.SQLITE_OK && hook.Fop == lib.SQLITE_INSERT
	if inserted && col.position+repeated >= int(cStruct[lib.TUnpackedRecord](hook.FpNewUnpacked).FnField) {
		hook.Fop, hook.FpUnpacked = lib.SQLITE_DELETE, hook.FpNewUnpacked
		rc = lib.Xsqlite3_preupdate_old(c.tls, c.db, col.id, out)
		hook.Fop, hook.FpUnpacked = lib.SQLITE_INSERT, 0
	}
	if rc != lib.SQLITE_OK {
		return cValue{}, c.check(rc)
	}
	return cValue{c.tls, *cStruct[uintptr](out)}, nil
}
