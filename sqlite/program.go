package sqlite

import (
	"slices"

	lib "modernc.org/sqlite/lib"
)

// program is what the budget knows about a compiled statement, including its triggers and foreign keys.
type program struct {
	parameters []int     // indexes of the arguments that its instructions may copy or compare
	loaded     []*column // likewise
	skipped    []*column // that are stored before a column that it reads
	written    map[*btree]bool
	searches   int // instructions that search a b-tree
	recursive  bool
	rows       map[*instruction][]int32 // by a routine's first instruction: registers with a recursive query's row
}

// price reads the instructions of a new statement, and makes its functions charge the budget.
func (s *stmt) price(recursive bool) error {
	p := &program{written: map[*btree]bool{}, recursive: recursive, rows: map[*instruction][]int32{}}
	for _, code := range s.routines() {
		cursors := p.readCursors(code, s.c.catalog)
		for i := range code {
			p.readLoad(code, i, cursors)
			switch op := &code[i]; op.Fopcode {
			case lib.OP_SeekLT, lib.OP_SeekLE, lib.OP_SeekGE, lib.OP_SeekGT, lib.OP_SeekRowid, lib.OP_DeferredSeek,
				lib.OP_Found, lib.OP_NotFound, lib.OP_NotExists, lib.OP_NoConflict, lib.OP_IfNoHope, lib.OP_Rewind,
				lib.OP_Last, lib.OP_Insert, lib.OP_IdxInsert, lib.OP_SorterInsert, lib.OP_RowSetTest:
				p.searches++
			case lib.OP_OpenPseudo:
				if code[i+1].Fopcode == lib.OP_OpenEphemeral { // the queue; other registers can outlast a run
					p.rows[&code[0]] = append(p.rows[&code[0]], op.Fp2)
				}
			case lib.OP_Delete:
				if op.Fp2 == lib.OPFLAG_ISNOOP { // REPLACE reports the old row, and can still fail
					s.useStatementJournal()
				}
			case lib.OP_IdxDelete:
				op.Fp3 = 0 // SQLite would skip an entry whose bytes stay equal, and Restore can encode it differently
			case lib.OP_MemMax:
				s.useStatementJournal() // an exhausted AUTOINCREMENT counter would end the transaction otherwise
			}
		}
	}
	s.program = p
	return s.wrapFunctions(func(string) bool { return true })
}

// readCursors returns the tables whose rows a routine reads, by cursor. A search compares whole entries of an index.
func (p *program) readCursors(code []instruction, cat *catalog) map[int32]*btree {
	cursors := map[int32]*btree{}
	for _, op := range code {
		opens := op.Fopcode == lib.OP_OpenRead || op.Fopcode == lib.OP_OpenWrite || op.Fopcode == lib.OP_ReopenIdx
		tree := cat.byRoot[int64(uint32(op.Fp2))]
		if !opens || tree == nil {
			continue
		}
		if op.Fopcode == lib.OP_OpenWrite {
			p.written[tree] = true
		}
		if tree.order == byRowID {
			cursors[op.Fp1] = tree
		} else {
			p.loaded = union(p.loaded, tree.columns...)
		}
	}
	return cursors
}

// readLoad notes the argument or the columns that an instruction loads, if any.
func (p *program) readLoad(code []instruction, i int, cursors map[int32]*btree) {
	op := code[i]
	switch rows := cursors[op.Fp1]; {
	case op.Fopcode == lib.OP_Variable && !feedsFunction(code[i+1:], op.Fp2):
		p.parameters = append(p.parameters, int(op.Fp1-1))
	case op.Fopcode == lib.OP_RowData && rows != nil:
		p.loaded = union(p.loaded, rows.columns...)
	case op.Fopcode == lib.OP_Column && rows != nil && int(op.Fp2) < len(rows.columns):
		if op.Fp2 > 0 && !slices.Contains(p.skipped, rows.columns[op.Fp2-1]) {
			p.skipped = union(p.skipped, rows.columns[:op.Fp2]...)
		}
		if !feedsFunction(code[i+1:], op.Fp3) {
			p.loaded = union(p.loaded, rows.columns[op.Fp2])
		}
	}
}

func union(set []*column, more ...*column) []*column {
	for _, col := range more {
		if !slices.Contains(set, col) {
			set = append(set, col)
		}
	}
	return set
}

// feedsFunction reports whether the next instructions only compute the arguments of a function, and the register is
// one of them. No other instruction reads such a register, and the function charges the actual size of its value.
func feedsFunction(next []instruction, register int32) bool {
	const maxDistance = 32
	for i := range min(len(next), maxDistance) {
		switch op := &next[i]; op.Fopcode {
		case lib.OP_Function, lib.OP_PureFunc:
			if op.Fp2 <= register && register < op.Fp2+int32(callOf(op).Fargc) {
				return true
			}
		case lib.OP_VFilter: // its arguments follow the plan and their number, which the previous instruction sets
			return i > 0 && op.Fp3+2 <= register && register < op.Fp3+2+next[i-1].Fp1
		case lib.OP_Column, lib.OP_VColumn, lib.OP_Rowid, lib.OP_Variable, lib.OP_String8, lib.OP_Integer, lib.OP_Int64,
			lib.OP_Real, lib.OP_Blob, lib.OP_Null, lib.OP_RealAffinity, lib.OP_CollSeq:
		default:
			return false
		}
	}
	return false
}
