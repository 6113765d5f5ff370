package memory_test

import (
	"testing"

	"github.com/primebft/prime/internal/lab/storage/memory"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/storage"
)

func TestContract(t *testing.T) {
	storagetest.Run(t, func(_ *testing.T, s storagetest.Setup) (storagetest.Opener, bool) {
		return func() (storage.Log, error) { return memory.New(s.MaxBytes), nil }, false
	})
}
