package sqlite

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	lib "modernc.org/sqlite/lib"
)

// state is the row of the table prime_state. All but the position is part of a snapshot.
type state struct {
	position  []byte
	applied   int    // number of migrations that have succeeded
	attempted int    // one more than the last version that has tried to migrate
	digest    string // of the applied migrations
}

func (c *conn) state() (state, error) {
	rows, err := c.rows("SELECT position, applied, attempted, digest FROM prime_state")
	if err != nil {
		return state{}, err
	}
	if len(rows) == 1 {
		position, ok1 := rows[0][0].([]byte)
		applied, ok2 := rows[0][1].(int64)
		attempted, ok3 := rows[0][2].(int64)
		digest, ok4 := rows[0][3].(string)
		if ok1 && ok2 && ok3 && ok4 && 0 <= applied && applied <= attempted {
			return state{position, int(applied), int(attempted), digest}, nil
		}
	}
	return state{}, &sqlError{code: lib.SQLITE_CORRUPT, text: "the table prime_state is damaged"}
}

func (c *conn) store(s state) error {
	return c.exec("UPDATE prime_state SET applied = ?, attempted = ?, digest = ?", s.applied, s.attempted, s.digest)
}

// digests returns the hash chain of the migrations, which starts with an empty string.
func digests(migrations []string) []string {
	chain := []string{""}
	for i, sql := range migrations {
		chain = append(chain, fmt.Sprintf("%x", sha256.Sum256([]byte(chain[i]+sql))))
	}
	return chain
}

// mismatch says why the rules cannot continue a state, or returns empty strings.
func (db *DB) mismatch(s state) (cause, remedy string) {
	switch {
	case s.attempted > len(db.rules.Migrations):
		return fmt.Sprintf("it has application version %d, and this program has migrations up to version %d",
			s.attempted-1, db.NewestVersion()), "run the newer program"
	case s.digest != db.digests[s.applied]:
		return fmt.Sprintf("its migrations up to version %d differ from those of this program", s.applied-1),
			"undo the edit, and append a migration instead"
	}
	return "", ""
}

// migrate runs the pending migrations, once for each version. The stored state decides that, because Prime also calls
// Version after each restart.
func (a *attempt) migrate() error {
	db, s := a.db, &a.state
	if s.attempted > db.version {
		return nil
	}
	for s.applied <= db.version {
		failure, err := a.isolate(func() (bool, error) {
			if err := db.savepoint(); err != nil {
				return false, db.fail(err)
			}
			err := db.conn.migrate(db.rules.Migrations[s.applied])
			if local(err) {
				return true, db.fail(err)
			}
			return true, err
		})
		if err != nil {
			return err
		}
		if failure != nil {
			db.rules.Log.Error("sqlite: a migration failed, and changed nothing; correct the data with updates, and "+
				"raise the application version to try again", "migration", s.applied, "error", failure)
			break
		}
		s.applied++
	}
	s.attempted, s.digest = db.version+1, db.digests[s.applied]
	return db.conn.store(*s)
}

// migrate runs one migration. Foreign keys are checked only at its end: otherwise the usual way to change a table
// (create, copy, drop, rename) would cascade, and delete the rows that refer to it.
func (c *conn) migrate(script string) (err error) {
	if err := c.set(lib.SQLITE_DBCONFIG_ENABLE_FKEY, false); err != nil {
		return err
	}
	defer func() { err = cmp.Or(c.set(lib.SQLITE_DBCONFIG_ENABLE_FKEY, true), err) }()
	for script != "" {
		s, err := c.prepare(migrating, script)
		if s == nil {
			if err != nil {
				return err
			}
			break
		}
		_, err = s.run(nil, nil)
		s.release()
		if err != nil {
			return err
		}
		script = s.rest
	}
	// SQLite edits its schema in memory. Continue with the one that a restart would load.
	if err := c.exec("PRAGMA writable_schema = RESET"); err != nil {
		return err
	}
	if err := c.checkSchema(); err != nil {
		return err
	}
	return c.checkRows()
}

// checkSchema creates the schema in memory as Restore would, and compiles its defaults, views and triggers, so that a
// refusal does not wait for their first use.
func (c *conn) checkSchema() error {
	objects, err := c.objects()
	if err != nil {
		return err
	}
	scratch, err := connectMemory()
	if err != nil {
		return err
	}
	defer scratch.close()
	for _, o := range objects {
		if _, err := scratch.createObject(o.sql); err != nil {
			return fmt.Errorf("%s %s: %w", o.kind, o.name, err)
		}
	}
	for _, o := range objects {
		if o.kind == "table" || o.kind == "view" {
			if err := scratch.checkObject(o); err != nil {
				return fmt.Errorf("%s %s: %w", o.kind, o.name, err)
			}
		}
	}
	return nil
}

func (c *conn) checkObject(o object) error {
	columns, err := c.texts("SELECT name FROM pragma_table_info(?)", o.name)
	if local(err) { // a view may refer to a table that has been dropped
		return err
	}
	if o.kind == "table" {
		if _, err := c.layout(o.name); err != nil {
			return err
		}
	}
	name := quote(o.name)
	uses := []string{"SELECT * FROM " + name, "INSERT INTO " + name + " DEFAULT VALUES", "DELETE FROM " + name}
	for _, column := range columns {
		uses = append(uses, fmt.Sprintf("UPDATE %s SET %s = NULL", name, quote(column)))
	}
	for _, sql := range uses {
		s, err := c.compile(executing, sql)
		if err == nil {
			s.release()
		} else if local(err) || errors.Is(err, ErrRefused) {
			return err
		}
	}
	return nil
}

// checkRows checks the foreign keys, and the generated columns. ADD COLUMN does not compute those for existing rows,
// but Restore does.
func (c *conn) checkRows() error {
	broken, err := c.texts(`SELECT "table" FROM pragma_foreign_key_check LIMIT 1`)
	if err != nil {
		return err
	}
	if len(broken) > 0 {
		return fmt.Errorf("a row of table %s violates a foreign key; a migration does not cascade, so delete or "+
			"update such rows in it", broken[0])
	}
	generated, err := c.rows(`SELECT t.name, c.name FROM sqlite_schema t, pragma_table_xinfo(t.name) c
		WHERE t.type = 'table' AND c.hidden = 2`)
	for _, g := range generated {
		if err == nil {
			err = c.exec(fmt.Sprintf("SELECT %s FROM %s", quote(g[1].(string)), quote(g[0].(string))))
		}
	}
	return err
}

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

func connectMemory() (*conn, error) {
	c, err := connect(":memory:", nil)
	if err != nil {
		return nil, err
	}
	if err := c.create(nil); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// rehearse runs all migrations on an empty database.
func rehearse(migrations []string) error {
	c, err := connectMemory()
	if err != nil {
		return err
	}
	defer c.close()
	if err := c.exec("BEGIN"); err != nil {
		return err
	}
	for version, script := range migrations {
		if err := c.migrate(script); err != nil {
			return fmt.Errorf("migration %d: %w", version, err)
		}
	}
	return nil
}
