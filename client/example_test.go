package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
)

// This program submits one update to the running cluster that cluster.toml describes.
func Example() {
	cfg, err := client.Load("cluster.toml", "client.key")
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.Dial(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	update := api.Update{Payload: []byte("open breaker 7")}
	r, outcome, err := update.Do(ctx, c.Conn())
	if err != nil {
		log.Fatalf("%s (%v): %v", update.Payload, outcome, err)
	}
	fmt.Printf("%d.%d: %s\n", r.Ordinal, r.Index, r.Value)
}
