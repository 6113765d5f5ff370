package store

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The hash of a compaction and a snapshot read all values, in goroutines that serve no request.
func TestDamageInTheBackground(t *testing.T) {
	g := newGroup(t, 1)
	g.fill(60, 1)
	state, dir := saved(t, g.replicas[0]), g.replicas[0].o.Dir
	found := make(chan error, 2)
	s := open(t, Options{Dir: dir, Keep: true, Damaged: func(err error) { found <- err }})
	if err := s.Restore(bytes.NewReader(state)); err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	if err := os.Truncate(files[0], 4096); err != nil { // reading the rest of its mapping now faults
		t.Fatal(err)
	}
	s.View().rememberHash(neverCompacted, s.View().kv.Rev())
	if err := <-found; !strings.Contains(err.Error(), "check the disk") {
		t.Errorf("the hash reports %v", err)
	}
	taken, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if _, err = taken.WriteTo(io.Discard); err == nil || !errors.Is(err, <-found) {
		t.Errorf("the snapshot fails with %v", err)
	}
}
