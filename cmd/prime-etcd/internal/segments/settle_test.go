package segments

import (
	"bytes"
	"log/slog"
	"os"
	"runtime"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sys/fsutil"
)

// adoptOne makes a segment with one large value, and waits until it has settled. disk runs between the write and the
// sync. The returned file is the segment's.
func adoptOne(t *testing.T, keep bool, disk func(*os.File) error) (f *Files, s *segment, file *os.File) {
	f, err := OpenFiles(t.TempDir(), keep, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	f.verify = func(written *os.File, data []byte) error {
		fd, err := syscall.Dup(int(written.Fd()))
		if file = os.NewFile(uintptr(fd), "segment"); err == nil {
			err = disk(written)
		}
		if err != nil {
			return err
		}
		return fsutil.SyncAndCompare(written, data)
	}
	e := Entry{Key: []byte("k"), Value: bytes.Repeat([]byte("x"), 900_000)}
	s = f.adopt(build([]Entry{e}))
	for range mostSettling {
		f.turns <- struct{}{}
	}
	t.Cleanup(func() { file.Close() })
	return f, s, file
}

func loseBlock(f *os.File) error {
	_, err := f.WriteAt(make([]byte, 4096), 700<<10)
	return err
}

// TestFailedWriteIsNeverMapped checks frontends and replicas with a disk that fails a sync, or loses a block silently.
func TestFailedWriteIsNeverMapped(t *testing.T) {
	for _, keep := range []bool{false, true} {
		for _, reported := range []error{nil, syscall.EIO} {
			f, s, _ := adoptOne(t, keep, func(file *os.File) error {
				if err := loseBlock(file); err != nil {
					t.Error(err)
				}
				return reported
			})
			f.sync(s.name)
			left, _ := os.ReadDir(f.dir)
			if value := s.checkedEntry(0).Value; bytes.Count(value, []byte("x")) != 900_000 || len(left) > 0 {
				t.Errorf("keep %v, error %v: the value is damaged, or %v is left", keep, reported, left)
			}
		}
	}
}

// TestLaterDamageIsDetected damages the file of a segment that was verified, mapped and read before.
func TestLaterDamageIsDetected(t *testing.T) {
	_, s, file := adoptOne(t, false, func(*os.File) error { return nil })
	s.checkedEntry(0)
	if err := loseBlock(file); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if _, is := recover().(*Damage); !is {
			t.Error("a damaged value is returned, or the file is not mapped")
		}
	}()
	s.checkedEntry(0)
}

// A segment is built where it stays, outside the heap.
func TestNewSegmentIsNotCopied(t *testing.T) {
	e := Entry{Key: []byte("k"), Value: make([]byte, 900_000)}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s := build([]Entry{e})
	runtime.ReadMemStats(&after)
	if bytes := after.TotalAlloc - before.TotalAlloc; bytes > uint64(len(e.Value))/2 || !s.named() {
		t.Errorf("a segment of %d bytes took %d bytes of the heap; valid: %v", len(e.Value), bytes, s.named())
	}
}
