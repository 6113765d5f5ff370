package file_test

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// TestDiskFailsOnce: whichever write or sync of a history fails, once, and the process starts again and goes on: what
// any of its lives was told to be durable is there when the power is lost later, although the operating system took
// for written what was not.
func TestDiskFailsOnce(t *testing.T) {
	t.Parallel()
	failures := 0
	for at := 1; ; at++ {
		finished := false
		for seed := range uint64(12) {
			rng := rand.New(rand.NewPCG(seed, uint64(at)))
			disk := memfs.NewDisk(rng)
			disk.FailsOnceAt = at
			committed, _ := history(disk, seed, rng)
			if finished = disk.Operations < at; finished {
				break
			}
			l, err := file.Open("log", powerOptions(disk, seed, nil))
			if err != nil {
				t.Fatalf("operation %d failed, seed %d: %v", at, seed, err)
			}
			next := l.Extent().Next
			if next <= committed {
				t.Fatalf("operation %d failed, seed %d: record %d is next, %d were committed", at, seed, next,
					committed)
			}
			if rng.IntN(2) == 0 {
				if err := storagetest.Fill(l, next, next+5, 2); err != nil {
					t.Fatal(err)
				}
				next += 5
			}
			failures++
			disk.PowerOff()
			disk.Restart()
			if l, err = file.Open("log", powerOptions(disk, seed, nil)); err != nil {
				t.Fatalf("operation %d failed, seed %d, and the power went later: %v", at, seed, err)
			}
			x := l.Extent()
			if x.Next != next {
				t.Fatalf("operation %d failed, seed %d, and the power went later: record %d is next and %d was", at, seed,
					x.Next, next)
			}
			storagetest.Check(t, l, x.First, next)
		}
		if finished {
			if failures < 300 {
				t.Errorf("only %d failures", failures)
			}
			return
		}
	}
}

// TestCutShort: a log of which a copy has only the beginning, in whatever file it ended, is refused with what is
// missing and what to do, and left as it is. It opens as before once it is whole.
func TestCutShort(t *testing.T) {
	t.Parallel()
	disk := memfs.NewDisk(rand.New(rand.NewPCG(1, 1)))
	open := func() (*file.Log, error) {
		return file.Open("r/log", file.Options{SegmentBytes: 1000, Disk: disk, Mark: "r/mark",
			Prepare: func(work func()) { work() }})
	}
	l, err := open()
	if err != nil {
		t.Fatal(err)
	}
	if err := storagetest.Fill(l, 1, 61, 3); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	whole := disk.Copy("r")
	delete(whole, "r/log/spare")
	names, err := disk.List("r/log")
	if err != nil || len(names) < 4 {
		t.Fatal(names, err)
	}
	refused := func(what string) {
		t.Helper()
		before := disk.Copy("r")
		_, err := open()
		if !errors.Is(err, storage.ErrDamaged) {
			t.Fatalf("%s: %v", what, err)
		}
		for _, want := range []string{"r/", "copy it again", "replace the replica"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %q does not say %q", what, err, want)
			}
		}
		if !maps.EqualFunc(disk.Copy("r"), before, func(a, b []byte) bool { return string(a) == string(b) }) {
			t.Errorf("%s: the files were changed", what)
		}
	}
	short := maps.Clone(whole)
	for _, name := range slices.Backward(names) {
		path := filepath.Join("r/log", name)
		content := strings.TrimRight(string(whole[path]), "\x00")
		if name == "spare" {
			continue
		}
		for size := len(content) - 1; size >= 0; size -= 13 {
			short[path] = whole[path][:size]
			disk.Replace("r", short)
			refused(path)
		}
		delete(short, path)
		disk.Replace("r", short)
		refused("without " + path)
	}
	for _, size := range []int{0, 10} { // even the mark is not whole
		short = maps.Clone(whole)
		short["r/mark"] = whole["r/mark"][:size]
		disk.Replace("r", short)
		refused("the mark")
	}
	disk.Replace("r", whole)
	if l, err = open(); err != nil {
		t.Fatal(err)
	}
	storagetest.Check(t, l, 1, 61)
}

// TestMarkComesLater: a log that was written without a mark gets one, and one that was written without it for a while
// goes on.
func TestMarkComesLater(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "mark")
	next := uint64(1)
	for _, mark := range []string{"", path, "", path} {
		l, err := file.Open(filepath.Join(dir, "log"), file.Options{Mark: mark})
		if err != nil {
			t.Fatal(err)
		}
		storagetest.Check(t, l, 1, next)
		if err := storagetest.Fill(l, next, next+7, 2); err != nil {
			t.Fatal(err)
		}
		next += 7
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.RemoveAll(filepath.Join(dir, "log")); err != nil {
		t.Fatal(err)
	}
	if _, err := file.Open(filepath.Join(dir, "log"), file.Options{Mark: path}); !errors.Is(err, storage.ErrDamaged) {
		t.Errorf("the log is gone: %v", err)
	}
}

// TestDropAfterFailure: the last record stays although the commit that began a new segment after it has failed.
func TestDropAfterFailure(t *testing.T) {
	t.Parallel()
	disk := memfs.NewDisk(rand.New(rand.NewPCG(1, 1)))
	open := func() *file.Log {
		l, err := file.Open("log", file.Options{SegmentBytes: 1000, Disk: disk})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l, next := open(), uint64(1)
	for {
		disk.FailsOnceAt = disk.Operations + 5 // the write after a new segment was made; others take two operations
		if err := storagetest.Fill(l, next, next+1, 1); errors.Is(err, syscall.EIO) {
			break
		} else if err != nil || next > 1000 {
			t.Fatalf("record %d: %v", next, err)
		}
		next++
	}
	if err := l.Drop(next); err != nil {
		t.Fatal(err)
	}
	if x := open().Extent(); x.First >= next || x.Next < next {
		t.Errorf("records %d to %d are there, without the last that was committed, %d", x.First, x.Next-1, next-1)
	}
}
