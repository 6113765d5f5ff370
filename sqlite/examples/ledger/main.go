// Command ledger runs one replica of a settlement ledger. README.md describes its requests.
package main

import (
	"embed"
	"log/slog"
	"path/filepath"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/service"
	"github.com/primebft/prime/sqlite"
)

// The migrations are part of the binary, so all replicas that run one build have the same schema and members.
//
//go:embed migrations
var files embed.FS

func main() {
	service.Main(service.Program{Open: open})
}

func open(cfg prime.Config, log *slog.Logger) (app.Application, error) {
	migrations, err := sqlite.ReadMigrations(files, "migrations")
	if err != nil {
		return nil, err
	}
	return openLedger(cfg.Dir, migrations, log)
}

func openLedger(dir string, migrations []string, log *slog.Logger) (app.Application, error) {
	db, err := sqlite.Open(filepath.Join(dir, "ledger.db"), sqlite.Rules{
		Migrations: migrations, Execute: execute, Query: query, Log: log,
		Rejected: []byte(`{"error":"internal error"}`),
	})
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}
