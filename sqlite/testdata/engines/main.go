// Command engines is a service whose application version 1 changes SQLite. An update is SQL that returns a value, and
// its parameter is the name of the build. With the arguments "follow CLUSTER DIR", it is a follower.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/service"
	"github.com/primebft/prime/sqlite"
)

var build = "old"

func execute(tx *sqlite.Tx, r app.Record) (value []byte, err error) {
	var args []any
	if strings.Contains(string(r.Payload), "?") {
		args = append(args, build)
	}
	err = tx.QueryRow(string(r.Payload), args...).Scan(&value)
	return value, err
}

func open(cfg prime.Config, log *slog.Logger) (app.Application, error) {
	db, err := sqlite.Open(filepath.Join(cfg.Dir, "app.db"), sqlite.Rules{
		Migrations: []string{"CREATE TABLE t (name, build)", ""},
		SQLite:     map[int]string{1: "3.99.0"},
		Execute:    execute,
		Log:        log,
	})
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}

func runFollower(clusterDir, dir string) error {
	cluster, err := config.LoadCluster(filepath.Join(clusterDir, "cluster.toml"))
	if err != nil {
		return err
	}
	key, err := config.ReadKey(filepath.Join(clusterDir, "client.key"))
	if err != nil {
		return err
	}
	a, err := open(prime.Config{Dir: dir}, slog.Default())
	if err != nil {
		return err
	}
	f, err := follow.Open(context.Background(), follow.Config{Cluster: cluster, Key: key, Dir: dir, DataDir: dir}, a)
	if err != nil {
		return err
	}
	fmt.Println("ready")
	<-f.Done()
	return f.Err()
}

func main() {
	if os.Args[1] == "follow" {
		log.Fatal(runFollower(os.Args[2], os.Args[3]))
	}
	service.Main(service.Program{Open: open})
}
