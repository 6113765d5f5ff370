package file_test

import (
	"fmt"
	"log"
	"os"

	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// Committed records are still there when the log is opened again.
func Example() {
	dir, err := os.MkdirTemp("", "prime-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	wal, err := file.Open(dir, file.Options{})
	if err != nil {
		log.Fatal(err)
	}
	if err := wal.Commit([]storage.Record{{Kind: 1, Data: []byte("vote")}}); err != nil {
		log.Fatal(err)
	}
	wal.Close()

	wal, err = file.Open(dir, file.Options{})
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
