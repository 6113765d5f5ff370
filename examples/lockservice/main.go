// Command lockservice is a replicated lock service with leases and fencing tokens, and its client. See README.md.
//
//	lockservice -dir DATA_DIRECTORY
//	lockservice call CLUSTER_FILE KEY_FILE REQUEST
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/service"
)

func main() {
	if args := os.Args[1:]; len(args) > 3 && args[0] == "call" {
		result := call(args[1], args[2], strings.Join(args[3:], " "))
		fmt.Printf("%s\n", result)
		os.Exit(exitStatus(result))
	}
	service.Main(service.Program{Open: open})
}

// exitStatus is 1 for a refused request, so that a script does not use a lock that it has not acquired.
func exitStatus(result []byte) int {
	var r reply
	if json.Unmarshal(result, &r) == nil && slices.Contains([]string{"ok", "held", "free"}, r.Status) {
		return 0
	}
	return 1
}

// must ends the process on an error.
func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// open opens the database in the replica's data directory.
func open(cfg prime.Config, _ *slog.Logger) (app.Application, error) {
	db, err := openStore(filepath.Join(cfg.Dir, "locks.db"))
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}

// call sends one request and returns the reply. The key identifies the lock's owner, and is created on first use.
func call(clusterFile, keyFile, payload string) []byte {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	_, _ = client.CreateKey(keyFile) // fails if the key exists; after any other failure, Load fails too
	c := must(client.Dial(ctx, must(client.Load(clusterFile, keyFile))))
	defer c.Close()
	if err := c.Renumber(ctx); err != nil { // in case this machine's clock is wrong
		log.Fatal(err)
	}
	return must(c.Submit(ctx, []byte(payload))).Value
}
