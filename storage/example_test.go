package storage_test

import (
	"fmt"
	"log"

	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/memory"
)

func Example() {
	var wal storage.Log = memory.New(0)
	defer wal.Close()
	err := wal.Commit([]storage.Record{{Kind: 1, Data: []byte("first")}, {Kind: 1, Data: []byte("second")}})
	if err != nil {
		log.Fatal(err)
	}
	err = wal.Read(1, func(number uint64, r storage.Record) error {
		fmt.Println(number, string(r.Data))
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// 1 first
	// 2 second
}
