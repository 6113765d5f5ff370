package fault_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/primebft/prime/internal/lab/storage/fault"
)

// life writes pages, lets a sync fail, writes them again and syncs, and returns what is seen before and after a loss of
// power.
func life(t *testing.T, seed uint64) (seen, left []byte) {
	t.Helper()
	d := fault.New(rand.New(rand.NewPCG(seed, 1)))
	f, err := d.Create("f")
	if err != nil {
		t.Fatal(err)
	}
	pages := bytes.Repeat([]byte{7}, 20*fault.Page)
	for _, fails := range []bool{true, false} {
		if _, err := f.WriteAt(pages, 0); err != nil {
			t.Fatal(err)
		}
		if fails {
			d.FailsOnceAt = d.Operations + 1
		}
		if err := f.Sync(); errors.Is(err, fault.ErrIO) != fails {
			t.Fatalf("a sync that fails %v: %v", fails, err)
		}
	}
	if err := d.SyncDir("."); err != nil {
		t.Fatal(err)
	}
	if seen, err = d.Read("f", nil); err != nil {
		t.Fatal(err)
	}
	d.PowerOff()
	if _, err := d.Read("f", nil); !errors.Is(err, fault.ErrPower) {
		t.Fatal(err)
	}
	d.Restart()
	if left, err = d.Read("f", nil); err != nil {
		t.Fatal(err)
	}
	return seen, left
}

// TestFailedSync: after a sync that failed, programs see what they wrote, further syncs succeed, and a part is gone
// when the power was lost; and a seed is one history.
func TestFailedSync(t *testing.T) {
	t.Parallel()
	whole := bytes.Repeat([]byte{7}, 20*fault.Page)
	for seed := range uint64(10) {
		seen, left := life(t, seed)
		if !bytes.Equal(seen, whole) {
			t.Errorf("seed %d: it is not seen", seed)
		}
		if n := bytes.Count(left, []byte{7}); n == 0 || n >= len(whole) {
			t.Errorf("seed %d: %d of %d bytes are left", seed, n, len(whole))
		}
		if _, again := life(t, seed); !bytes.Equal(again, left) {
			t.Errorf("seed %d is two histories", seed)
		}
	}
}
