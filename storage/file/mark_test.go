package file_test

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// TestMarkOutlivesPowerLosses: the power goes in one life after the other, soon after the start, and mostly while the
// log notes how far it is durable. One of the mark's notes is whole each time.
func TestMarkOutlivesPowerLosses(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		disk := memfs.NewDisk(rng)
		for life := range 6 {
			l, err := file.Open("log", file.Options{Disk: disk, Mark: "mark"})
			if errors.Is(err, storage.ErrDamaged) {
				t.Fatalf("seed %d, life %d: %v", seed, life, err)
			}
			for err == nil && disk.PowerFailsAt > 0 {
				next := l.Extent().Next
				err = storagetest.Fill(l, next, next+1, 1)
			}
			if err != nil && !errors.Is(err, memfs.ErrDown) {
				t.Fatalf("seed %d, life %d: %v", seed, life, err)
			}
			disk.PowerOff()
			disk.Restart()
			disk.PowerFailsAt = disk.Operations + 1 + rng.IntN(12)
		}
	}
}

// TestMarkInAllWorlds: a process is killed, or the power goes, at any operation on the mark, in one life after the
// other, and whatever was being written may be spoilt. A whole log is never refused, and a log is that has less than
// when it was opened last.
func TestMarkInAllWorlds(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	worlds := []*marked{{names: map[string]int{}, platter: map[string]int{}}}
	for range 3 {
		later := map[uint64]*marked{}
		for _, before := range worlds {
			for c := new(choices); ; {
				d := before.next(c)
				if err := live(d); err != nil && !errors.Is(err, errOver) {
					t.Fatalf("%s: %v", d.story, err)
				}
				d.restart()
				later[d.state()] = d
				if !c.next() {
					break
				}
			}
		}
		worlds = slices.Collect(maps.Values(later))
		for _, d := range worlds {
			if d.opened == 0 {
				continue
			}
			short := d.next(new(choices))
			if err := short.Cut(logPath, sizeOf(d.opened-1)); err != nil {
				t.Fatal(err)
			}
			if _, err := file.Open("log", file.Options{Disk: short, Mark: "mark"}); !errors.Is(err, storage.ErrDamaged) {
				t.Fatalf("%s: the log had %d records and has one less: %v", d.story, d.opened, err)
			}
		}
	}
	t.Log(len(worlds), "worlds")
}

// logPath is where a log with few records has all of them.
const logPath = "log/00000000000000000001.log"

// sizeOf is how long that file is with so many records.
func sizeOf(records uint64) int64 {
	size := 56
	for number := range records {
		size += 25 + len(storagetest.Numbered(number+1).Data)
	}
	return int64(size)
}

// live is one life of a log.
func live(d *marked) error {
	l, err := file.Open("log", file.Options{Disk: d, Mark: "mark"})
	if err != nil {
		return err
	}
	next := l.Extent().Next
	if !d.full {
		d.opened = next - 1
	}
	if err := storagetest.Fill(l, next, next+2, 1); err != nil {
		return err
	}
	return l.Close()
}
