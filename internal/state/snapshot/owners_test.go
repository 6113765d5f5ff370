package snapshot

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
)

// TestCheckpointOfForgottenOwner checks a store with a checkpoint that stayed pinned until its configuration was
// forgotten. The store must open without it, but still refuse a directory whose newest checkpoint has an unknown owner.
func TestCheckpointOfForgottenOwner(t *testing.T) {
	t.Parallel()
	d := memfs.NewDisk(rand.New(rand.NewPCG(1, 1)))
	open := func(owner byte, o Options) (*Store, error) {
		o.Dir, o.Disk, o.BlockSize, o.Owner = "checkpoints", d, testBlock, [32]byte{owner}
		return Open(o)
	}
	for owner := byte(1); owner <= 2; owner++ {
		s, err := open(owner, Options{Once: func([32]byte) bool { return true }})
		if err == nil {
			_, err = write(s, 10*uint64(owner), []byte("head"), nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
	}
	for owner, forgotten := range map[byte]bool{1: true, 2: false, 3: true} {
		if _, err := open(owner, Options{OwnersForgotten: forgotten}); !errors.Is(err, ErrForeign) {
			t.Errorf("owner %d, forgotten %t: %v, want ErrForeign", owner, forgotten, err)
		}
	}
	for _, forgotten := range []bool{true, false} { // the first start removes the file
		s, err := open(2, Options{OwnersForgotten: forgotten})
		if err != nil {
			t.Fatal(err)
		}
		if got := ordinals(s); !slices.Equal(got, []uint64{20}) {
			t.Errorf("the store has the ordinals %v, want 20", got)
		}
		s.Close()
	}
}
