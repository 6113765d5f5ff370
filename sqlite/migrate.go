package sqlite

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	lib "modernc.org/sqlite/lib"
)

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
			if err := db.conn.savepoint(); err != nil {
				return false, err
			}
			return true, db.conn.migrate(db.rules.Migrations[s.applied])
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
	before, err := c.objects()
	if err != nil {
		return err
	}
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
	return c.checkRows(before)
}

// checkSchema creates the schema in memory as Restore would, and compiles its defaults, views and triggers, so that an
// error does not wait for their first use.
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
	if err == nil && o.kind == "table" {
		_, err = c.layout(o.name)
	}
	if err != nil {
		return err
	}
	name := quote(o.name)
	for i, column := range columns {
		columns[i] = quote(column) + " = NULL"
	}
	for i, sql := range []string{"SELECT * FROM " + name, "INSERT INTO " + name + " DEFAULT VALUES", "DELETE FROM " + name,
		"UPDATE " + name + " SET " + strings.Join(columns, ", ")} {
		s, err := c.compile(executing, sql)
		switch {
		case err == nil:
			s.release()
		case o.kind == "table" || i == 0 || local(err) || errors.Is(err, ErrRefused): // a view need not be writable
			return err
		}
	}
	return nil
}

// checkRows checks the foreign keys, and the rows of the tables whose definition has changed.
func (c *conn) checkRows(before []object) error {
	broken, err := c.texts(`SELECT "table" FROM pragma_foreign_key_check LIMIT 1`)
	if err != nil {
		return err
	}
	if len(broken) > 0 {
		return fmt.Errorf("a row of table %s violates a foreign key; a migration does not cascade, so delete or "+
			"update such rows in it", broken[0])
	}
	objects, err := c.objects()
	for _, o := range objects {
		if err == nil && o.kind == "table" && !slices.Contains(before, o) {
			err = c.checkTable(o.name)
		}
	}
	return err
}

// checkTable reads each row. ADD COLUMN leaves existing rows as they are, but Restore computes their generated columns,
// which may fail, and stores their defaults, which may be NULL or make them too large.
func (c *conn) checkTable(name string) error {
	notNull, err := c.rows(`SELECT "notnull" FROM pragma_table_xinfo(?)`, name)
	if err != nil {
		return err
	}
	return c.each("SELECT * FROM "+quote(name), nil, func(s *stmt) error {
		size := 0
		for i := range s.columns {
			v, err := s.column(i)
			if err != nil {
				return err
			}
			if v.kind == lib.SQLITE_NULL && notNull[i][0] != int64(0) {
				return fmt.Errorf("a row of table %s has NULL in the NOT NULL column %s; change its default", name,
					s.columns[i])
			}
			size += len(v.bytes) + 16 // at least the header and a number
		}
		if size > maxValueBytes {
			return fmt.Errorf("a row of table %s would exceed 16 MiB; make it smaller", name)
		}
		return nil
	})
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

// rehearse runs all migrations on an empty database. Data cannot change a schema, so only the rehearsal checks it.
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
		err := c.migrate(script)
		if err == nil {
			err = c.checkSchema()
		}
		if err != nil {
			return fmt.Errorf("migration %d: %w", version, err)
		}
	}
	return nil
}
