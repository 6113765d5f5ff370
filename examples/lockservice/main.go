// Command lockservice is a replicated lock service with leases and fencing tokens, and its client. See README.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
)

const usage = `usage: lockservice serve DATA_DIRECTORY DATABASE_FILE
       lockservice call CLUSTER_FILE KEY_FILE REQUEST
REQUEST: acquire NAME TTL | renew NAME TOKEN TTL | release NAME TOKEN | get NAME`

func main() {
	err := errors.New(usage)
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "serve":
		err = serve(args[1], args[2])
	case len(args) > 3 && args[0] == "call":
		err = call(args[1], args[2], strings.Join(args[3:], " "))
	}
	if err != nil {
		log.Fatal(err)
	}
}

// serve runs one replica until it stops by itself. The process may be killed at any time.
func serve(dir, file string) error {
	cfg, err := prime.LoadConfig(dir)
	if err != nil {
		return err
	}
	db, err := openStore(file)
	if err != nil {
		return fmt.Errorf("open %s: %w", file, err)
	}
	defer db.Close() // after the replica
	replica, err := prime.Open(cfg, app.Durable(db), prime.WithLogger(slog.Default()))
	if err != nil {
		return err
	}
	defer replica.Close()
	<-replica.Done()
	return replica.Err()
}

// call sends one request and prints the reply. The key identifies the lock's owner, and is created on first use.
func call(clusterFile, keyFile, payload string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if _, err := client.CreateKey(keyFile); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	cfg, err := client.Load(clusterFile, keyFile)
	if err != nil {
		return err
	}
	c, err := client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Renumber(ctx); err != nil { // in case this machine's clock is wrong
		return err
	}
	value, err := send(ctx, c.Conn(), payload)
	if err != nil {
		return err
	}
	fmt.Printf("%s\n", value)
	var r reply
	if err := json.Unmarshal(value, &r); err != nil {
		return err
	}
	if r.Status != "ok" && r.Status != "held" && r.Status != "free" {
		return fmt.Errorf("request refused: %s", r.Status)
	}
	return nil
}

// send sends a read as a query, and any other request as an update. After an error, every request is safe to repeat.
func send(ctx context.Context, conn api.Conn, payload string) ([]byte, error) {
	if q, ok := parse([]byte(payload)); ok && q.verb == "get" {
		answer, err := conn.Query(ctx, []byte(payload))
		return answer.Value, err
	}
	result, err := conn.Submit(ctx, []byte(payload))
	return result.Value, err
}
