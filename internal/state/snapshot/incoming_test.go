package snapshot

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
)

// TestDiskFailsOnce: whichever write or sync fails, once, while checkpoints are made or fetched: what is reported
// finished afterwards, by the same process or the next one, is there when the power is lost later, although the
// operating system took for written what was not.
func TestDiskFailsOnce(t *testing.T) {
	t.Parallel()
	head, app := content(1, 300, 5*testBlock)
	from := origin(t, head, app)
	makes := func(s *Store, _ *rand.Rand) error {
		_, err := write(s, 10, head, app)
		if names, _ := s.disk.List("checkpoints"); err != nil && (len(names) > 0 || len(s.List()) > 0) {
			t.Errorf("%q are left, and %v", names, s.List())
		}
		return err
	}
	fetches := func(s *Store, rng *rand.Rand) error {
		n, err := s.Resume(from.Digest())
		if n == nil && err == nil {
			n, err = s.Incoming(from.Manifest(), from.leaves)
		}
		if err == nil {
			_, err = fetch(n, from, rng)
			n.Close()
		}
		return err
	}
	for name, work := range map[string]func(*Store, *rand.Rand) error{"made": makes, "fetched": fetches} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			failures := 0
			for at, failed := 1, true; failed; at++ {
				for seed := range uint64(20) {
					rng := rand.New(rand.NewPCG(seed, uint64(at)))
					d := memfs.NewDisk(rng)
					s := mustOpen(t, d, Options{})
					d.FailsOnceAt = at
					err := work(s, rng)
					if failed = d.Operations >= at; err != nil {
						failures++
						if !errors.Is(err, syscall.EIO) {
							t.Fatal(err)
						}
						if rng.IntN(2) == 0 {
							s = mustOpen(t, d, Options{}) // the process starts again
						}
						if err := work(s, rng); err != nil {
							t.Fatalf("operation %d failed, and it does not go on: %v", at, err)
						}
					}
					d.PowerOff()
					d.Restart()
					c := mustOpen(t, d, Options{}).Find(from.Digest())
					if c == nil {
						t.Fatalf("operation %d failed, seed %d: what was finished later is gone", at, seed)
					}
					if err := same(c, head, app); err != nil {
						t.Fatalf("operation %d failed, seed %d: %v", at, seed, err)
					}
				}
			}
			if failures < 100 {
				t.Errorf("only %d failures", failures)
			}
		})
	}
}

// TestReplaced: a checkpoint stays until the one that takes its place has its name for good, whichever operation fails
// or is the last before the power goes.
func TestReplaced(t *testing.T) {
	t.Parallel()
	head, app := content(1, 300, 2*testBlock)
	_, others := content(2, 300, 2*testBlock)
	from := origin(t, head, others)
	for at, reached := 1, true; reached; at++ {
		for seed := range uint64(20) {
			rng := rand.New(rand.NewPCG(seed, uint64(at)))
			d := memfs.NewDisk(rng)
			s := mustOpen(t, d, Options{})
			if _, err := write(s, 10, head, app); err != nil {
				t.Fatal(err)
			}
			if seed%2 == 0 {
				d.FailsOnceAt = d.Operations + at
			} else {
				d.PowerFailsAt = d.Operations + at
			}
			end := d.Operations + at
			n, err := s.Incoming(from.Manifest(), from.leaves)
			if err == nil {
				_, err = fetch(n, from, rng)
			}
			if reached = d.Operations >= end; seed%2 == 1 {
				d.PowerOff()
				d.Restart()
			}
			again := mustOpen(t, d, Options{})
			if got := ordinals(again); !slices.Equal(got, []uint64{10}) {
				t.Fatalf("operation %d, seed %d: %v, and there is %v", at, seed, err, got)
			}
			c := again.kept[0]
			if same(c, head, others) != nil && (err == nil || same(c, head, app) != nil) {
				t.Fatalf("operation %d, seed %d: %v, and it is another one", at, seed, err)
			}
			if seed%2 == 0 && s.kept[0].Digest() != c.Digest() {
				t.Fatalf("operation %d, seed %d: the next process finds another one", at, seed)
			}
		}
	}
}

// TestNamesAreDurable: a checkpoint that a start finds stays, although the process before fell before its name was
// durable, or when it could not be made so.
func TestNamesAreDurable(t *testing.T) {
	t.Parallel()
	head, app := content(1, 300, testBlock)
	for seed := range uint64(20) {
		for _, fails := range []bool{false, true} {
			d := memfs.NewDisk(rand.New(rand.NewPCG(seed, 3)))
			s := mustOpen(t, d, Options{})
			m, err := write(s, 10, head, app)
			if err != nil {
				t.Fatal(err)
			}
			path := s.kept[0].path
			err = errors.Join(d.Rename(path, path+endWriting), d.SyncDir("checkpoints"), d.Rename(path+endWriting, path))
			if err != nil {
				t.Fatal(err)
			}
			if fails {
				d.FailsOnceAt = d.Operations + 1
				if err := d.SyncDir("checkpoints"); !errors.Is(err, syscall.EIO) {
					t.Fatal(err)
				}
			}
			if s = mustOpen(t, d, Options{}); s.Find(m.Digest()) == nil {
				t.Fatal("it is not found")
			}
			d.PowerOff()
			d.Restart()
			if s = mustOpen(t, d, Options{}); s.Find(m.Digest()) == nil {
				t.Fatalf("seed %d: it was found, and is gone", seed)
			}
		}
	}
}

// fetch fills an incoming checkpoint from one that is complete, in an order of its own, and returns how many blocks it took.
func fetch(n *Incoming, from *Checkpoint, rng *rand.Rand) (took int, err error) {
	for done := false; !done; {
		if done, err = n.Recover(3); err != nil {
			return took, err
		}
	}
	m := n.Manifest()
	for _, i := range rng.Perm(m.Count()) {
		if n.Has(i) {
			continue
		}
		b, err := from.AppendBlock(nil, i)
		if err != nil {
			return took, err
		}
		if right, err := n.Put(i, b); err != nil || !right {
			return took, errors.Join(err, fmt.Errorf("block %d: %v", i, right))
		}
		took++
	}
	_, err = n.Finish()
	return took, err
}

// origin is a complete checkpoint in memory.
func origin(t *testing.T, head, app []byte) *Checkpoint {
	t.Helper()
	s := mustOpen(t, NewMemory(1<<30), Options{})
	m, err := write(s, 10, head, app)
	if err != nil {
		t.Fatal(err)
	}
	return s.Find(m.Digest())
}

// TestIncomingPowerLoss: a transfer goes on after a loss of power at any operation, with most of what it had.
func TestIncomingPowerLoss(t *testing.T) {
	t.Parallel()
	head, app := content(1, 900, 12*testBlock+100)
	from := origin(t, head, app)
	for failsAt := 1; ; failsAt++ {
		failed := false
		rng := rand.New(rand.NewPCG(uint64(failsAt), 3))
		d := memfs.NewDisk(rng)
		s := mustOpen(t, d, Options{})
		d.PowerFailsAt = d.Operations + failsAt
		for {
			n, err := s.Resume(from.Digest())
			if n == nil && err == nil {
				n, err = s.Incoming(from.Manifest(), from.leaves)
			}
			if err == nil {
				_, err = fetch(n, from, rng)
			}
			if err == nil {
				break
			}
			if !errors.Is(err, memfs.ErrDown) {
				t.Fatalf("power fails at %d: %v", failsAt, err)
			}
			failed = true
			d.Restart()
			s = mustOpen(t, d, Options{})
			if s.Find(from.Digest()) != nil {
				break // all but the last sync of the folder had been done
			}
		}
		d.Restart()
		s = mustOpen(t, d, Options{})
		c := s.Find(from.Digest())
		if c == nil {
			if failed {
				continue // it broke off there without having been told that it had ended
			}
			t.Fatal("what was finished is gone")
		}
		if err := same(c, head, app); err != nil {
			t.Fatalf("power fails at %d: %v", failsAt, err)
		}
		if names, _ := d.List("checkpoints"); len(names) > 1 {
			t.Fatalf("power fails at %d: %q are left", failsAt, names)
		}
		if !failed {
			break
		}
	}
}

// TestKill: a process that is killed loses no block that it has named. The transfer fetches only what is missing,
// and verifies the rest.
func TestKill(t *testing.T) {
	t.Parallel()
	head, app := content(1, 900, 30*testBlock+100)
	from := origin(t, head, app)
	d := NewMemory(1 << 20)
	s := mustOpen(t, d, Options{})
	n, err := s.Incoming(from.Manifest(), from.leaves)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		b, _ := from.AppendBlock(nil, i)
		if right, err := n.Put(i, b); err != nil || !right {
			t.Fatal(right, err)
		}
	}
	wrong := make([]byte, testBlock)
	if right, err := n.Put(25, wrong); right || err != nil {
		t.Fatal("a wrong block is taken")
	}
	if right, err := n.Put(25, wrong[1:]); right || err != nil {
		t.Fatal("a short block is taken")
	}
	check(t, n.batch.flush())
	flip(s, from.leaves[5])
	s = mustOpen(t, d, Options{}) // the other store just ends
	if n, err = s.Resume(from.Digest()); n == nil || err != nil {
		t.Fatal("there is nothing to go on with", err)
	}
	if other, err := s.Resume(from.Digest()); other != nil || !errors.Is(err, ErrBusy) {
		t.Error("one transfer has two heads")
	}
	took, err := fetch(n, from, rand.New(rand.NewPCG(1, 1)))
	if err != nil || took != from.manifest.Count()-19 || n.Copied() != 19 {
		t.Errorf("fetched %d of %d blocks, copied %d: %v", took, from.manifest.Count(), n.Copied(), err)
	}
	if err := same(s.Find(from.Digest()), head, app); err != nil {
		t.Error(err)
	}
}

// TestDamagedMeanwhile: a transfer that is given up and taken up again by the same process verifies its blocks
// too: the disk may have lost a block since.
func TestDamagedMeanwhile(t *testing.T) {
	t.Parallel()
	head, app := content(1, 900, 30*testBlock+100)
	from, d := origin(t, head, app), NewMemory(1<<20)
	s := mustOpen(t, d, Options{})
	n, err := s.Incoming(from.Manifest(), from.leaves)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		b, _ := from.AppendBlock(nil, i)
		if right, err := n.Put(i, b); err != nil || !right {
			t.Fatal(right, err)
		}
	}
	n.Close()
	flip(s, from.leaves[5])
	if n, err = s.Resume(from.Digest()); n == nil || err != nil {
		t.Fatal("there is nothing to go on with", err)
	}
	took, err := fetch(n, from, rand.New(rand.NewPCG(1, 1)))
	if err != nil || took != from.manifest.Count()-19 || n.Copied() != 19 {
		t.Errorf("fetched %d of %d blocks, copied %d: %v", took, from.manifest.Count(), n.Copied(), err)
	}
	if err := same(s.Find(from.Digest()), head, app); err != nil {
		t.Error(err)
	}
}

// TestOnlyWhatDiffers: blocks of older checkpoints, and of transfers that were given up, are copied.
func TestOnlyWhatDiffers(t *testing.T) {
	t.Parallel()
	head, app := content(1, 900, 40*testBlock)
	s := mustOpen(t, NewMemory(1<<20), Options{})
	if _, err := write(s, 5, head, app); err != nil {
		t.Fatal(err)
	}
	newer := slices.Clone(app)
	for _, i := range []int{3, 17, 18} {
		newer[i*testBlock] ^= 1
	}
	newer = append(newer, head...) // one block and a part of one more
	from := origin(t, head, newer)
	n, err := s.Incoming(from.Manifest(), from.leaves)
	if err != nil {
		t.Fatal(err)
	}
	if took, err := fetch(n, from, rand.New(rand.NewPCG(1, 1))); took != 4 || err != nil {
		t.Errorf("fetched %d blocks, want 4: %v", took, err)
	}
	if err := same(s.Find(from.Digest()), head, newer); err != nil {
		t.Error(err)
	}
	other := mustOpen(t, NewMemory(1<<20), Options{})
	half, err := other.Incoming(from.Manifest(), from.leaves)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		b, _ := from.AppendBlock(nil, i)
		if _, err := half.Put(i, b); err != nil {
			t.Fatal(err)
		}
	}
	half.Close()
	newest := slices.Clone(newer)
	newest[0] ^= 1
	last := origin(t, head, newest)
	if n, err = other.Incoming(last.Manifest(), last.leaves); err != nil {
		t.Fatal(err)
	}
	if took, err := fetch(n, last, rand.New(rand.NewPCG(1, 1))); took != last.manifest.Count()-20 || err != nil {
		t.Errorf("fetched %d blocks of %d: %v", took, last.manifest.Count(), err)
	}
	if names, _ := other.disk.List("checkpoints"); len(names) != 2 {
		t.Errorf("%q are left", names)
	}
	if err := other.Keep(11); err != nil {
		t.Fatal(err)
	}
	if names, _ := other.disk.List("checkpoints"); !slices.Equal(names, []string{completeName(10)}) {
		t.Errorf("%q are left", names)
	}
}
