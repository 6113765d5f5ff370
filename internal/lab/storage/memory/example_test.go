package memory_test

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/lab/storage/memory"
	"github.com/primebft/prime/storage"
)

// A log with a size limit refuses a commit that does not fit.
func Example() {
	wal := memory.New(1024)
	defer wal.Close()
	err := wal.Commit([]storage.Record{{Kind: 1, Data: make([]byte, 2048)}})
	fmt.Println(errors.Is(err, storage.ErrFull))
	// Output: true
}
