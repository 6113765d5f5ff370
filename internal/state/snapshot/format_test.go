package snapshot

import (
	"path/filepath"
	"testing"
)

// FuzzLoad: any bytes are a checkpoint, or not, and nothing panics.
func FuzzLoad(f *testing.F) {
	d := NewMemory(1 << 20)
	s, err := Open(Options{Dir: "checkpoints", Disk: d, BlockSize: testBlock})
	if err != nil {
		f.Fatal(err)
	}
	if _, err := write(s, 10, []byte("head"), []byte("application")); err != nil {
		f.Fatal(err)
	}
	f.Add(d.files[filepath.Join("checkpoints", completeName(10))].extents[0])
	f.Add(wholeFile([32]byte{}, 1))
	f.Fuzz(func(t *testing.T, b []byte) {
		d := NewMemory(1 << 24)
		file, err := Create(d, "x", 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := file.WriteAt(b, 0); err != nil {
			t.Skip()
		}
		l, err := load(file, [32]byte{}, nil)
		if err == nil && (len(l.leaves) != l.manifest.Count() || int64(len(b)) != l.size()) {
			t.Fatal("loaded something else")
		}
	})
}
