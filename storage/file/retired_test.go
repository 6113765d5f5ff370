package file_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/storage"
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

// Segments are filled with zeros only while commits are small.
func TestLargeCommitsAreWrittenOnce(t *testing.T) {
	t.Parallel()
	const segmentBytes, segments = 512 << 10, 6
	zeroed := 0
	l, err := file.Open("log", file.Options{SegmentBytes: segmentBytes, Salt: 7, Prepare: func(work func()) { work() },
		Disk: thrifty{memfs.NewDisk(rand.New(rand.NewPCG(1, 1))), &zeroed}})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ bytes, least, most int }{{64 << 10, 0, 0}, {8 << 10, segments - 1, segments}} {
		zeroed = 0
		for range segments * segmentBytes / c.bytes {
			if err := l.Commit([]storage.Record{{Data: make([]byte, c.bytes)}}); err != nil {
				t.Fatal(err)
			}
		}
		if zeroed < c.least || zeroed > c.most {
			t.Errorf("commits of %d bytes: %d zeroed segments, want %d to %d", c.bytes, zeroed, c.least, c.most)
		}
	}
}

// The power fails at each operation of commits that take several writes, in segments that are not filled with zeros.
func TestPowerLossInLargeCommits(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	large := bytes.Repeat([]byte("large"), 420_000)
	commit := []storage.Record{{Data: []byte("first")}, {Data: large}, {Data: []byte("last")}}
	for at, finished := 1, false; !finished; at++ {
		disk := memfs.NewDisk(rand.New(rand.NewPCG(1, uint64(at))))
		o := file.Options{SegmentBytes: 1 << 20, Disk: disk, Salt: 7, Prepare: func(work func()) { work() }}
		l, err := file.Open("log", o)
		if err != nil {
			t.Fatal(err)
		}
		disk.PowerFailsAt = disk.Operations + at
		committed := 0
		for !finished && l.Commit(commit) == nil {
			committed += len(commit)
			finished = committed == 3*len(commit)
		}
		disk.PowerOff()
		disk.Restart()
		found := 0
		if l, err = file.Open("log", o); err == nil {
			err = l.Read(1, func(number uint64, r storage.Record) error {
				if !bytes.Equal(r.Data, commit[found%len(commit)].Data) {
					t.Errorf("operation %d: record %d differs", at, number)
				}
				found++
				return nil
			})
		}
		if err != nil || found < committed {
			t.Fatalf("operation %d: %d of %d committed records were found: %v", at, found, committed, err)
		}
	}
}
