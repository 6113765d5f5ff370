// Command caserver runs one replica of the certificate authority.
package main

import (
	"log/slog"
	"path/filepath"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/service"
	"github.com/primebft/prime/sqlite"
	"github.com/primebft/prime/sqlite/examples/ca"
)

var rules = ca.Rules()

func main() {
	service.Main(service.Program{Open: open})
}

func open(cfg prime.Config, log *slog.Logger) (app.Application, error) {
	rules.Log = log
	db, err := sqlite.Open(filepath.Join(cfg.Dir, "ca.db"), rules)
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}
