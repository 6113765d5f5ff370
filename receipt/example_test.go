package receipt_test

import (
	"fmt"
	"log"
	"os"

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
