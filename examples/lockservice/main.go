// Command lockservice is a replicated lock service with leases and fencing tokens, and its client. See README.md.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
)

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "serve":
		serve(args[1], args[2])
	case len(args) > 3 && args[0] == "call":
		result := call(args[1], args[2], strings.Join(args[3:], " "))
		fmt.Printf("%s\n", result)
		os.Exit(exitStatus(result))
	default:
		log.Fatal("usage: lockservice serve DATA_DIRECTORY DATABASE_FILE | call CLUSTER_FILE KEY_FILE REQUEST")
	}
}

// exitStatus is 1 for a refused request, so that a script does not use a lock that it has not acquired.
func exitStatus(result []byte) int {
	var r reply
	if json.Unmarshal(result, &r) == nil && slices.Contains([]string{"ok", "held", "free"}, r.Status) {
		return 0
	}
	return 1
}

// must ends the process on an error. No cleanup is needed: a replica and its database recover from any crash.
func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// serve runs one replica until it stops by itself or is killed.
func serve(dir, file string) {
	cfg, db := must(prime.LoadConfig(dir)), must(openStore(file))
	replica := must(prime.Open(cfg, app.Durable(db)))
	<-replica.Done()
	log.Fatal(replica.Err())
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
