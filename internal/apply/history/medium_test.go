package history

import (
	"testing"

	"github.com/primebft/prime/storage/file"
)

// cachedFile records up to which offset its pages were evicted without a gap.
type cachedFile struct {
	file.LargeFile
	evicted int64
}

func (*cachedFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

func (*cachedFile) Begin(_, _ int64) {}

func (f *cachedFile) Evict(offset, size int64) {
	if offset <= f.evicted {
		f.evicted = max(f.evicted, offset+size)
	}
}

func TestOnlyTheEndStaysCached(t *testing.T) {
	f, block := &cachedFile{}, make([]byte, 300<<10)
	for offset := int64(0); offset < 10*cachedBytes; offset += int64(len(block)) {
		if _, err := (diskFile{LargeFile: f}).WriteAt(block, offset); err != nil {
			t.Fatal(err)
		}
		if want := max(0, offset-cachedBytes); f.evicted != want {
			t.Fatalf("after a write at %d, %d bytes are evicted, want %d", offset, f.evicted, want)
		}
	}
}
