package storagetest_test

import (
	"fmt"
	"log"

	"github.com/primebft/prime/internal/lab/storage/memory"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
)

// Fill prepares a log for a test. To test a whole implementation, call Run from a test function.
func ExampleFill() {
	wal := memory.New(0)
	defer wal.Close()
	if err := storagetest.Fill(wal, 1, 11, 4); err != nil {
		log.Fatal(err)
	}
	fmt.Println("next record:", wal.Extent().Next)
	// Output: next record: 11
}
