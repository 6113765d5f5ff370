package snapshot

import (
	"errors"
	"io"
	"os"
	"testing"
)

// TestTruncatedFileIsNoEndOfStream: a reader must not take a truncated checkpoint for a shorter snapshot.
func TestTruncatedFileIsNoEndOfStream(t *testing.T) {
	t.Parallel()
	s, err := Open(Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	head, data := content(1, 100, 1<<20)
	if _, err := write(s, 1, head, data); err != nil {
		t.Fatal(err)
	}
	c, err := s.Get(1)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(s.blocks.path(c.leaves[2]), 1<<17); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(c.Application()); !errors.Is(err, ErrDamaged) || errors.Is(err, io.EOF) {
		t.Errorf("reading ends with %v", err)
	}
}
