package fsutil

import (
	"bytes"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// SyncAndCompare syncs a file, and checks that the disk then returns the bytes that were written to it.
func SyncAndCompare(f *os.File, written []byte) error {
	if err := f.Sync(); err != nil {
		return err
	}
	dropCache(f)
	buffer := make([]byte, min(len(written), 64<<10))
	for at := 0; at < len(written); at += len(buffer) {
		want := written[at:min(at+len(buffer), len(written))]
		if _, err := f.ReadAt(buffer[:len(want)], int64(at)); err != nil {
			return fmt.Errorf("cannot read %s back: %w", f.Name(), err)
		}
		if !bytes.Equal(buffer[:len(want)], want) {
			return fmt.Errorf("%s differs from what was written to it; check the disk", f.Name())
		}
	}
	return nil
}

// MapOver maps a file read-only in place of a whole mapping with the same bytes, which other goroutines may be reading.
// After an error, the memory may be unmapped.
func MapOver(f *os.File, mapping []byte) error {
	_, err := unix.MmapPtr(int(f.Fd()), 0, unsafe.Pointer(&mapping[0]), uintptr(len(mapping)), unix.PROT_READ,
		unix.MAP_SHARED|unix.MAP_FIXED)
	return err
}
