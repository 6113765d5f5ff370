package bls_test

import (
	"fmt"
	"log"

	"github.com/primebft/prime/threshold"
	"github.com/primebft/prime/threshold/bls"
)

// Deal key shares for four replicas, and sign with the share of replica 1.
func Example() {
	keys, err := bls.Deal(4, 3)
	if err != nil {
		log.Fatal(err)
	}
	group, err := bls.Scheme{}.Open(threshold.Setup{Quorum: 3, Keys: keys.Public, Self: 1, Secret: keys.Secrets[0]})
	if err != nil {
		log.Fatal(err)
	}
	message := []byte("view 2")
	share := group.Sign(message)
	fmt.Println("from replica 1:", group.VerifyShare(1, message, &share))
	fmt.Println("from replica 2:", group.VerifyShare(2, message, &share))
	// Output:
	// from replica 1: true
	// from replica 2: false
}
