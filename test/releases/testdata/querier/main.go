// Command querier is a client of the echo application. For each file name on its standard input, it submits an update,
// writes the receipt to that file, makes a query, and prints the name. Any error is fatal.
//
//	querier CLUSTER.toml KEY
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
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
