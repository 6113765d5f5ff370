package sqlite

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	lib "modernc.org/sqlite/lib"
)

// migrate runs the pending migrations, once for each version. The stored state decides that, because Prime also calls
// Version after each restart.
func (a *attempt) migrate() error {
	db, s := a.db, &a.state
	if s.attempted > db.version {
		return nil
	}
	history, _ := db.migrations.continuing(*s) // Open or Restore has checked the digest
	for s.applied <= db.version {
		log, begun := a.log.With("migration", s.applied), time.Now()
		log.Info("sqlite: running a migration")
		failure, err := a.isolate(func() (bool, error) {
			if err := db.conn.savepoint(); err != nil {
				return false, err
			}
			return true, a.runNext(history)
		})
		if err != nil {
			return err
		}
		if failure != nil {
			failure = migrationError(failure)
			log.Error("sqlite: a migration failed, and changed nothing; correct the data with updates, and raise the "+
				"application version to try again", "duration", time.Since(begun), "error", failure)
			a.migrationFailure = failure
			db.conn.log.discard()
			break
		}
		s.applied++
		if s.rules9() {
			before := db.conn.catalog
			if err := db.conn.remeasure(s.applied); err != nil {
				return err
			}
			if err := db.conn.log.migrated(before); err != nil {
				return err
			}
		}
		log.Info("sqlite: finished a migration", "duration", time.Since(begun))
	}
	s.attempted, s.digest = db.version+1, history.digests[s.applied]
	s.advanceAt = 0 // the new version may have corrected the cause
	s.engine = db.rules.engineOf(db.version)
	if s.rules9() {
		s.maxSteps = db.rules.updateSteps(db.version)
	}
	return db.conn.store(*s)
}

// migrate runs one migration. Foreign keys are checked only at its end: otherwise the usual way to change a table
// (create, copy, drop, rename) would cascade, and delete the rows that refer to it.
func (c *conn) migrate(script string, counters []counter) error {
	clear(c.changed)
	before, err := c.objects()
	if err != nil {
		return err
	}
	if err := c.runScript(script, counters); err != nil {
		return err
	}
	// SQLite edits its schema in memory. Continue with the one that a restart would load.
	if err := c.exec("PRAGMA writable_schema = RESET"); err != nil {
		return err
	}
	if c.legacy { // Open has checked the schema under rules 9, which allow the date functions
		if err := c.checkSchema(); err != nil {
			return forMigration(err)
		}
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
	scratch.legacy = c.legacy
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
	for _, o := range objects { // the authorizer sees a default, a view or a trigger only when it is used
		if err := scratch.checkTimeZone(o.sql); err != nil {
			return fmt.Errorf("%s %s: %w", o.kind, o.name, err)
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
	if err := c.checkKeys(before); err != nil {
		return err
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
