package follow_test

import (
	"context"
	"fmt"
	"log"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/follow"
)

// This program counts the updates of a running cluster. reader.key must be one of the cluster's readers.
func Example() {
	var updates atomic.Int64 // the follower writes it, and this goroutine reads it
	counter := app.Func(func(app.Record) []byte { return fmt.Append(nil, updates.Add(1)) })

	cfg, err := follow.Load("cluster.toml", "reader.key")
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	f, err := follow.Open(ctx, cfg, counter)
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close()

	if err := f.Barrier(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("updates:", updates.Load()) // includes every update that was acknowledged before the barrier
}
