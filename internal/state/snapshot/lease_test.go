package snapshot

import (
	"errors"
	"slices"
	"testing"
)

// TestLeasedCheckpointsStay leases more checkpoints than may be pinned or wait. All stay readable until their last
// lease ends, whether Begin or Keep would remove them.
func TestLeasedCheckpointsStay(t *testing.T) {
	t.Parallel()
	const count = MaxPinned + MaxUnstable + 2
	s := mustOpen(t, NewMemory(1<<24), Options{})
	var leased []*Checkpoint
	for ordinal := uint64(1); ordinal <= 2*count; ordinal++ {
		head, app := content(ordinal, 10, 2*testBlock)
		m, err := write(s, ordinal, head, app)
		if err != nil {
			t.Fatal(err)
		}
		if ordinal <= count {
			leased = append(leased, s.Lease(m.Digest()))
		} else if err := s.Keep(ordinal); err != nil {
			t.Fatal(err)
		}
	}
	leased[0].Retain()
	for i, c := range leased {
		head, app := content(uint64(i+1), 10, 2*testBlock)
		if err := same(c, head, app); err != nil {
			t.Errorf("checkpoint %d: %v", i+1, err)
		}
		c.Release()
	}
	if err := s.Keep(2 * count); err != nil || !slices.Equal(ordinals(s), []uint64{1, 2 * count}) {
		t.Errorf("with one lease left, the store has %v: %v", ordinals(s), err)
	}
	if s.Lease(leased[1].Digest()) != nil {
		t.Error("a removed checkpoint was leased")
	}
}

// A lease does not keep a checkpoint of a discarded history.
func TestUndoEndsALease(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, NewMemory(1<<20), Options{})
	head, app := content(1, 10, testBlock)
	m, err := write(s, 5, head, app)
	c := s.Lease(m.Digest())
	if err := errors.Join(err, s.Undo(4)); err != nil {
		t.Fatal(err)
	}
	if err := same(c, head, app); !errors.Is(err, ErrGone) {
		t.Errorf("got %v, want ErrGone", err)
	}
}

// TestSetOwner checks that later files have the new owner, also if they share the blocks of an earlier checkpoint.
func TestSetOwner(t *testing.T) {
	t.Parallel()
	disk, first, second := NewMemory(1<<20), [32]byte{1}, [32]byte{2}
	s := mustOpen(t, disk, Options{Owner: first})
	head, app := content(1, 10, 2*testBlock)
	for ordinal := uint64(1); ordinal <= 4; ordinal++ {
		if ordinal == 4 {
			s.SetOwner(second)
		}
		_, err := write(s, ordinal, head, app)
		if err := errors.Join(err, s.Keep(ordinal)); err != nil {
			t.Fatal(err)
		}
	}
	s.Close()
	if _, err := Open(Options{Dir: "checkpoints", Disk: disk, Owner: first}); !errors.Is(err, ErrForeign) {
		t.Errorf("the first owner gets %v, want ErrForeign", err)
	}
	c, err := mustOpen(t, disk, Options{Owner: second}).Get(4)
	if err == nil {
		err = same(c, head, app)
	}
	if err != nil {
		t.Error(err)
	}
}
