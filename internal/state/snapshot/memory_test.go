package snapshot

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

// A file in memory behaves like one slice of bytes, also at the boundaries of its extents.
func TestMemoryFileMatchesSlice(t *testing.T) {
	t.Parallel()
	nearBoundary := rapid.Custom(func(t *rapid.T) int {
		return max(0, rapid.IntRange(0, 3).Draw(t, "extents")*extentSize+rapid.IntRange(-2, 2).Draw(t, "bytes"))
	})
	rapid.Check(t, func(t *rapid.T) {
		d := NewMemory(8 * extentSize)
		f, _ := d.Create("file")
		var want []byte
		for step := range byte(6) {
			at, length := nearBoundary.Draw(t, "offset"), nearBoundary.Draw(t, "length")
			if rapid.Bool().Draw(t, "cut") {
				want = want[:min(at, len(want))]
				_ = d.Cut("file", int64(at))
			} else {
				want = append(want, make([]byte, max(0, at+length-len(want)))...)
				_, _ = f.WriteAt(bytes.Repeat([]byte{step + 1}, length), int64(at))
				copy(want[at:], bytes.Repeat([]byte{step + 1}, length))
			}
			if got, _ := d.Read("file", nil); !bytes.Equal(got, want) || d.room != int64(8*extentSize-len(want)) {
				t.Fatalf("the file (%d bytes, %d free) differs from the slice (%d bytes)", len(got), d.room, len(want))
			}
			at, got := nearBoundary.Draw(t, "read"), make([]byte, length)
			n, err := d.files["file"].ReadAt(got, int64(at))
			part := want[min(at, len(want)):min(at+length, len(want))]
			if !bytes.Equal(got[:n], part) || (err == nil) != (at+length <= len(want)) {
				t.Fatalf("reading %d bytes at %d of %d: %d bytes, error %v", length, at, len(want), n, err)
			}
		}
	})
}
