// Command files is a service whose migrations are in the directory $MIGRATIONS. An update is SQL that returns a value.
package main

import (
	"log/slog"
	"os"
	"path/filepath"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/service"
	"github.com/primebft/prime/sqlite"
)

func execute(tx *sqlite.Tx, r app.Record) (value []byte, err error) {
	err = tx.QueryRow(string(r.Payload)).Scan(&value)
	return value, err
}

func open(cfg prime.Config, log *slog.Logger) (app.Application, error) {
	migrations, err := sqlite.ReadMigrations(os.DirFS(os.Getenv("MIGRATIONS")), ".")
	if err != nil {
		return nil, err
	}
	db, err := sqlite.Open(filepath.Join(cfg.Dir, "files.db"),
		sqlite.Rules{Migrations: migrations, Execute: execute, Log: log})
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}

func main() { service.Main(service.Program{Open: open}) }
