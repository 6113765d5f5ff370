package file_test

import (
	"math/rand/v2"
	"testing"

	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/storage/file"
)

// thrifty is a disk that counts how many segments are filled with zeros.
type thrifty struct {
	*memfs.Disk
	zeroed *int
}

func (d thrifty) Reserve(path string, size int64) error {
	*d.zeroed++
	return d.Disk.Reserve(path, size)
}

// TestDroppedAreWrittenOver: a log that is shortened again and again writes its segments over those that it has
// dropped. Old records are never taken for new ones, and nobody is told of a loss when its process is killed.
func TestDroppedAreWrittenOver(t *testing.T) {
	t.Parallel()
	zeroed, next := 0, uint64(1)
	disk := thrifty{memfs.NewDisk(rand.New(rand.NewPCG(1, 1))), &zeroed}
	o := file.Options{SegmentBytes: 2 * file.PageBytes, Disk: disk, Mark: "mark", Salt: 7,
		Prepare: func(work func()) { work() }, Note: func(c file.Cut) { t.Errorf("cut off: %+v", c) }}
	const lives = 40
	for range lives {
		l, err := file.Open("log", o)
		if err != nil {
			t.Fatal(err)
		}
		x := l.Extent()
		if x.Next != next {
			t.Fatalf("record %d is next, not %d", x.Next, next)
		}
		storagetest.Check(t, l, x.First, next)
		for range 30 {
			if err := storagetest.Fill(l, next, next+40, 7); err != nil {
				t.Fatal(err)
			}
			next += 40
			if err := l.Drop(next - 20); err != nil {
				t.Fatal(err)
			}
			if x := l.Extent(); x.Bytes > 4*o.SegmentBytes {
				t.Fatalf("the log has %d bytes", x.Bytes)
			}
		}
		storagetest.Check(t, l, l.Extent().First, next)
	}
	names, err := disk.List("log")
	if err != nil || len(names) > 13 {
		t.Errorf("there are %d files: %v", len(names), err)
	}
	if zeroed > 4*lives {
		t.Errorf("%d segments were filled with zeros in %d lives", zeroed, lives)
	}
}
