package memfs_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
)

// TestDiskAfterFailedSyncs repeats a write and both syncs after they have failed. The repetition succeeds, but a power
// loss shows that it has saved neither the data nor the names.
func TestDiskAfterFailedSyncs(t *testing.T) {
	t.Parallel()
	data, lists := bytes.Repeat([]byte{7}, 10_000), map[string]bool{}
	for seed := range uint64(40) {
		d := memfs.NewDisk(rand.New(rand.NewPCG(seed, 1)))
		f, errA := d.Create("a")
		if _, errB := d.Create("b"); errA != nil || errB != nil {
			t.Fatal(errA, errB)
		}
		for _, want := range []error{syscall.EIO, nil} {
			for _, sync := range []func() error{f.Sync, func() error { return d.SyncDir(".") }} {
				if _, err := f.WriteAt(data, 0); err != nil {
					t.Fatal(err)
				}
				if want != nil {
					d.FailsOnceAt = d.Operations + 1
				}
				if err := sync(); !errors.Is(err, want) {
					t.Fatalf("a sync returns %v, want %v", err, want)
				}
			}
		}
		if seen, err := d.Read("a", nil); !bytes.Equal(seen, data) {
			t.Fatalf("the data is not readable before the power loss: %v", err)
		}
		d.Restart()
		names, _ := d.List(".")
		lists[strings.Join(names, "")] = true
		if left, _ := d.Read("a", nil); slices.Contains(left, 7) {
			t.Errorf("seed %d: data has survived", seed)
		}
	}
	if len(lists) != 4 {
		t.Errorf("the directory had %v, want every subset of its names", lists)
	}
}
