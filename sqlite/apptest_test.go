package sqlite_test

import (
	"path/filepath"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
	"github.com/primebft/prime/sqlite"
)

func TestApptest(t *testing.T) {
	rules := names
	rules.Migrations = append(rules.Migrations[:1:1], "ALTER TABLE names ADD COLUMN note TEXT DEFAULT 'none'")
	apptest.Check(t, func(_ int, dir string) (app.Application, error) {
		db, err := sqlite.Open(filepath.Join(dir, "names.db"), rules)
		if err != nil {
			return nil, err
		}
		return app.Durable(db), nil
	}, apptest.Options{Updates: []string{"ada", "bob", "eve", ""}, Queries: []string{"?"}, Count: 40})
}
