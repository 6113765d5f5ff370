package vfs_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/vfs"
)

// A file or a pipe may have exactly as many bytes as its limit.
func TestReadAllAtItsLimit(t *testing.T) {
	const limit = 2 << 10
	for _, size := range []int{0, 1, limit, limit + 1} {
		want, path := bytes.Repeat([]byte("x"), size), filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, want, 0o600); err != nil {
			t.Fatal(err)
		}
		file, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		pipe, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer pipe.Close()
		go func() { _, _ = w.Write(want); w.Close() }()
		for _, from := range []*os.File{file, pipe} {
			got, err := vfs.ReadAll(from, limit)
			refusal := fmt.Sprintf("read %s: it is larger than 2 KiB, its size limit", from.Name())
			if size > limit && (!vfs.IsTooLarge(err) || err.Error() != refusal || got != nil) ||
				size <= limit && (err != nil || !bytes.Equal(got, want)) {
				t.Errorf("%s of %d bytes: got %d bytes, %v", from.Name(), size, len(got), err)
			}
		}
	}
	if _, err := vfs.ReadAll(strings.NewReader("abc"), 2); !vfs.IsTooLarge(err) {
		t.Errorf("a reader that is no file: %v", err)
	}
}
