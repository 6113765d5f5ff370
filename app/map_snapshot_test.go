package app_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// All replicas call Snapshot at the same ordinal, and no update or query is answered until it returns. It must
// therefore not encode the state. Allocated bytes stand for that work, because they do not depend on the machine.
func TestMapSnapshotPause(t *testing.T) {
	state := map[string]string{}
	for i := range 100_000 {
		state[fmt.Sprintf("user/%011d", i)] = strings.Repeat("v", 284)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s, err := app.WithMap(state, nil).Snapshot()
	runtime.ReadMemStats(&after)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	clear(state) // later updates must not change the snapshot
	h := sha256.New()
	size, err := s.WriteTo(h)
	if sum := fmt.Sprintf("%x", h.Sum(nil)[:8]); err != nil || sum != "b6365843b9ed3eda" {
		t.Fatalf("the snapshot's bytes have changed: %s, %v", sum, err)
	}
	if allocated := int64(after.TotalAlloc - before.TotalAlloc); allocated > size/2 {
		t.Errorf("while updates wait, Snapshot allocates %d MB for a state of %d MB", allocated/1e6, size/1e6)
	}
}

var errDiskFull = errors.New("the disk is full")

// smallDisk accepts a limited number of bytes.
type smallDisk struct{ free int }

func (d *smallDisk) Write(b []byte) (int, error) {
	n := min(len(b), d.free)
	if d.free -= n; n < len(b) {
		return n, errDiskFull
	}
	return n, nil
}

func TestMapSnapshotReturnsWriteErrors(t *testing.T) {
	state := map[string]string{"a": strings.Repeat("v", 200_000), "b": "last"}
	for _, free := range []int{0, 100_000, 200_011} {
		s, err := app.WithMap(state, nil).Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if n, err := s.WriteTo(&smallDisk{free}); n != int64(free) || err != errDiskFull {
			t.Errorf("with %d bytes free: wrote %d, error %v", free, n, err)
		}
		s.Release()
	}
}

func TestMapRestoreStreams(t *testing.T) {
	state := map[string]string{"": "", "long": strings.Repeat("x", 200_000)}
	for i := range 20_000 {
		state[fmt.Sprint(i)] = strings.Repeat("v", 1000)
	}
	taken, _ := app.WithMap(state, nil).Snapshot()
	var encoded bytes.Buffer
	if _, err := taken.WriteTo(&encoded); err != nil {
		t.Fatal(err)
	}
	restored := map[string]string{"stale": "x"}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := app.WithMap(restored, nil).Restore(bytes.NewReader(encoded.Bytes()))
	runtime.ReadMemStats(&after)
	if err != nil || !maps.Equal(restored, state) {
		t.Fatalf("the state differs after Restore: %v", err)
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > uint64(encoded.Len())*3/2 {
		t.Errorf("Restore allocates %d bytes for a snapshot of %d", allocated, encoded.Len())
	}
	for _, bad := range []string{"\x01", "\x01k", "\x01k\x05v", "\xff\xff\xff\xff\xff\xff\xff\x7fk", "\x80"} {
		if app.WithMap(restored, nil).Restore(strings.NewReader(bad)) == nil {
			t.Errorf("Restore accepts %q", bad)
		}
	}
}
