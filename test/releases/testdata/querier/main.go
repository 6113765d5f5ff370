// Command querier is a client of the echo application that builds with release 3 and later. For each file name on its
// standard input, it submits an update, writes the receipt to that file, makes a query, and prints the name.
//
// With NAME, it is a client of an application that counts words. Until its standard input ends, it submits words that
// begin with NAME, reads their counts, and prints them as the program client does. Any error is fatal.
//
//	querier CLUSTER.toml KEY [NAME]
package main

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/receipt"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	ctx, cfg := context.Background(), must(client.Load(os.Args[1], os.Args[2]))
	cfg.Receipts, cfg.Timeout = true, time.Hour // the test has its own limit
	c := must(client.Dial(ctx, cfg))
	defer c.Close()
	if len(os.Args) > 3 {
		cfg.Key = ed25519.NewKeyFromSeed(must(io.ReadAll(io.LimitReader(rand.Reader, ed25519.SeedSize))))
		reader := must(client.Dial(ctx, cfg))
		defer reader.Close()
		load(ctx, c, reader, os.Args[3])
		return
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		file := lines.Text()
		result := must(c.Submit(ctx, []byte(file)))
		if err := os.WriteFile(file, must(receipt.New(result)).Encode(), 0o600); err != nil {
			log.Fatal(err)
		}
		answer := must(c.Query(ctx, []byte(file)))
		if string(result.Value) != file || string(answer.Value) != file || answer.Epoch < result.Epoch {
			log.Fatalf("result %+v, answer %+v", result, answer)
		}
		fmt.Println(file)
	}
}

// load checks that a query sees the update that was acknowledged just before it. The reader is a separate client, so
// that it does not know the update's ordinal.
func load(ctx context.Context, writer, reader *client.Client, name string) {
	var done atomic.Bool
	var workers sync.WaitGroup
	for worker := range 4 {
		workers.Go(func() {
			for n := 0; !done.Load(); n++ {
				word := fmt.Sprintf("%s.%d.%d", name, worker, n)
				r := must(writer.Submit(ctx, []byte(word)))
				if a := must(reader.Query(ctx, []byte("?"+word))); string(a.Value) != "1" {
					log.Fatalf("%s was executed at ordinal %d, but a later query returned %+v", word, r.Ordinal, a)
				}
				fmt.Printf("%s\n", must(json.Marshal(map[string]any{"ordinal": r.Ordinal, "index": r.Index,
					"payload": word, "value": r.Value, "at": time.Now().UnixMicro()})))
			}
		})
	}
	must(io.Copy(io.Discard, os.Stdin))
	done.Store(true)
	workers.Wait()
}
