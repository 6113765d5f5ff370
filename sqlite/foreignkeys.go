package sqlite

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// checkKeys checks the foreign keys after a migration, which began with the objects before. Under rules 9, it scans
// only the tables that the migration may have changed, and those that refer to them. Under earlier rules, a violation
// in any table fails the migration.
func (c *conn) checkKeys(before []object) error {
	objects, err := c.objects()
	if err != nil {
		return err
	}
	tables := slices.DeleteFunc(objects, func(o object) bool { return o.kind != "table" })
	written := maps.Clone(c.changed)
	for _, t := range tables {
		if c.catalog == nil || !slices.Contains(before, t) { // the authorizer does not see a table's new name
			written[strings.ToLower(t.name)] = true
		}
	}
	for _, t := range tables {
		parents, err := c.texts(`SELECT "table" FROM pragma_foreign_key_list(?)`, t.name)
		involved := slices.ContainsFunc(append(parents, t.name), func(name string) bool {
			return written[strings.ToLower(name)]
		})
		var broken []string
		if err == nil && involved {
			broken, err = c.texts(`SELECT "table" FROM pragma_foreign_key_check(?) LIMIT 1`, t.name)
		}
		if err != nil {
			return err
		}
		if len(broken) > 0 {
			return fmt.Errorf("a row of table %s violates a foreign key; delete or update such rows in the migration, "+
				"or put PRAGMA foreign_keys = ON before a DELETE or UPDATE that should cascade", t.name)
		}
	}
	return nil
}
