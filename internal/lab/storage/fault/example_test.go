package fault_test

import (
	"fmt"
	"log"
	"math/rand/v2"

	"github.com/primebft/prime/internal/lab/storage/fault"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// A committed record survives a simulated power loss.
func Example() {
	disk := fault.New(rand.New(rand.NewPCG(1, 2)))
	wal, err := file.Open("wal", file.Options{Disk: disk})
	if err != nil {
		log.Fatal(err)
	}
	if err := wal.Commit([]storage.Record{{Kind: 1, Data: []byte("vote")}}); err != nil {
		log.Fatal(err)
	}

	disk.PowerOff()
	disk.Restart()

	wal, err = file.Open("wal", file.Options{Disk: disk})
	if err != nil {
		log.Fatal(err)
	}
	defer wal.Close()
	err = wal.Read(1, func(number uint64, r storage.Record) error {
		fmt.Println(number, string(r.Data))
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: 1 vote
}
