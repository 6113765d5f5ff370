package receipt_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/receipt"
)

// This program verifies a file from prime submit --receipt, using a trusted copy of the cluster's configuration.
func Example() {
	trust, err := receipt.LoadTrust("trusted/cluster.toml")
	if err != nil {
		log.Fatal(err)
	}
	file, err := os.Open("breaker-7.json")
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	r, err := receipt.Read(file)
	if err != nil {
		log.Fatal(err)
	}
	verdict, err := r.Verify(trust)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("replicas %v signed the result %q\n", verdict.Signers, r.Result)
}

// This program submits an update to a running cluster, and saves its receipt.
func ExampleGet() {
	cfg, err := client.Load("cluster.toml", "client.key")
	if err != nil {
		log.Fatal(err)
	}
	cfg.Receipts = true
	ctx := context.Background()
	c, err := client.Dial(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	result, err := c.Submit(ctx, []byte("open breaker 7"))
	if err != nil {
		log.Fatal(err)
	}
	r, err := receipt.Get(ctx, result)
	if r == nil {
		log.Fatal(err)
	}
	if err := os.WriteFile("breaker-7.json", r.Encode(), 0o600); err != nil {
		log.Fatal(err)
	}
}
