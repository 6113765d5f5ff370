package threshold_test

import (
	"crypto/rand"
	"fmt"
	"log"

	"github.com/primebft/prime/threshold"
	"github.com/primebft/prime/threshold/bls"
)

// Three of four replicas produce one signature.
func Example() {
	groups, err := bls.Groups(rand.Reader, 4, 3) // indexed by replica; groups[0] can only verify
	if err != nil {
		log.Fatal(err)
	}
	message, signers := []byte("view 2"), []int{1, 2, 4}
	var shares []threshold.Signature
	for _, id := range signers {
		shares = append(shares, groups[id].Sign(message))
	}
	signature, err := groups[0].Combine(signers, shares)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(groups[0].Verify(message, &signature))
	// Output: true
}
