package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestInterceptCoversOneDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "r[1]")
	var seen []Kind
	stop := Intercept(dir, func(op Op) (func(), error) {
		if op.Kind == KindRemove {
			return nil, syscall.EIO
		}
		return func() { seen = append(seen, op.Kind) }, nil
	})
	if err := errors.Join(Mkdir(dir, 0o700), Mkdir(dir+"0", 0o700)); err != nil {
		t.Fatal(err)
	}
	f, err := CreateTemp(dir, "a*.key")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := RemoveAll(dir); !errors.Is(err, syscall.EIO) {
		t.Errorf("RemoveAll: %v, want the hook's error", err)
	}
	stop()
	if err := Control(f, KindSync, func(raw File) error { return raw.(*os.File).Sync() }); err != nil {
		t.Error(err)
	}
	if found, err := Match(dir, "a*.key"); !slices.Equal(found, []string{f.Name()}) {
		t.Errorf("Match: %v, %v", found, err)
	}
	if want := []Kind{KindMkdir, KindCreate, KindSync}; !slices.Equal(seen, want) || mounts.Load() != nil {
		t.Errorf("saw %v, want %v; mounts %v", seen, want, mounts.Load())
	}
}
