package sqlite

import (
	"bytes"
	"fmt"
	"io"
	"testing"
)

// observedReader calls observe before each read.
type observedReader struct {
	io.Reader
	observe func()
}

func (r observedReader) Read(b []byte) (int, error) {
	r.observe()
	return r.Reader.Read(b)
}

// One program holds a read transaction during a Restore, and another one counts the rows meanwhile.
func TestOutsideReadersDuringRestore(t *testing.T) {
	t.Parallel()
	rules := script("CREATE TABLE t (x)")
	original := open(t, rules)
	original.do(manyRows + "400")
	snapshot := original.dump()
	for _, atomic := range []bool{false, true} {
		db := open(t, rules)
		db.do(manyRows + "3")
		db.restoreBytes = 1 << 10
		if atomic {
			db.RestoreAtomically()
		}
		count := func(c *conn) string {
			rows, err := c.rows("SELECT count(*) FROM t")
			return fmt.Sprint(rows, err)
		}
		holder, err := connect(db.path, nil)
		must(t, err)
		defer holder.close()
		must(t, holder.script("BEGIN", "SELECT * FROM t"))

		sawPart := false
		must(t, db.Restore(observedReader{bytes.NewReader(snapshot), func() {
			c, err := connect(db.path, nil)
			must(t, err)
			defer c.close()
			sawPart = sawPart || count(c) != "[] no such table: t"
		}}))
		if sawPart == atomic {
			t.Errorf("atomic: %t; a reader has seen a part of the snapshot: %t", atomic, sawPart)
		}
		held := count(holder)
		must(t, holder.exec("COMMIT"))
		if after := count(holder); held != "[[3]] <nil>" || after != "[[400]] <nil>" {
			t.Errorf("the reader has counted %s in its transaction, and %s afterwards", held, after)
		}
	}
}
