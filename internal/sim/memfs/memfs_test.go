package memfs_test

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// withFile mounts a file system at /m, and returns its open, durable file /m/f.
func withFile(t *testing.T, content string) (*memfs.FS, vfs.File) {
	m := memfs.New("/m")
	t.Cleanup(vfs.Mount("/m", m))
	f, err := vfs.Create("/m/f")
	must(t, err)
	must(t, overwrite(f, content), f.Sync(), fsutil.SyncFolder("/m"))
	return m, f
}

func overwrite(f vfs.File, content string) error {
	_, err := f.WriteAt([]byte(content), 0)
	return err
}

func want(t *testing.T, m *memfs.FS, files string) {
	t.Helper()
	var got []string
	for _, path := range m.Files() {
		got = append(got, fmt.Sprintf("%s=%s", path[len("/m/"):], m.Bytes(path)))
	}
	if strings.Join(got, " ") != files {
		t.Fatalf("files %q, want %q", got, files)
	}
}

func randomCall(root string, r *rand.Rand) error {
	names := []string{"a", "b", "c", "a/a", "a/b", "b/a"}
	x, y := filepath.Join(root, names[r.IntN(6)]), filepath.Join(root, names[r.IntN(6)])
	switch r.IntN(9) {
	case 0:
		return vfs.MkdirAll(x, 0o700)
	case 1:
		return vfs.Remove(x)
	case 2:
		return vfs.RemoveAll(filepath.Join(root, names[r.IntN(3)]))
	case 3:
		return vfs.Rename(x, y)
	case 4:
		return vfs.Symlink(names[r.IntN(6)], x)
	}
	flags := []int{0, os.O_CREATE, os.O_CREATE | os.O_EXCL, os.O_TRUNC, os.O_APPEND}
	f, err := vfs.OpenWith(x, os.O_RDWR|flags[r.IntN(5)], 0o600)
	if err != nil {
		return err
	}
	_, seekErr := f.Seek(r.Int64N(9000), r.IntN(3))
	_, err = f.Write(bytes.Repeat([]byte{byte(r.IntN(3))}, r.IntN(9000)))
	return errors.Join(seekErr, err, f.Truncate(r.Int64N(20000)), f.Close())
}

func describe(t *testing.T, root string) (tree string) {
	must(t, vfs.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		b, readErr := vfs.ReadFile(path)
		tree += fmt.Sprintln(path[len(root):], e.Type(), len(b), crc32.ChecksumIEEE(b), readErr == nil)
		return err
	}))
	return tree
}

// TestAgreesWithOS makes the same random calls in memory and on the disk. Synced data must survive power losses.
func TestAgreesWithOS(t *testing.T) {
	m, dir := memfs.New("/m"), t.TempDir()
	defer vfs.Mount("/m", m)()
	for step := range uint64(2000) {
		got, want := randomCall("/m", rand.New(rand.NewPCG(step, 1))), randomCall(dir, rand.New(rand.NewPCG(step, 1)))
		if (got == nil) != (want == nil) {
			t.Fatalf("step %d: %v, want %v", step, got, want)
		}
		if step%7 == 0 {
			m.SyncAll()
			m.PowerLoss(rand.New(rand.NewPCG(step, 2)))
			m.Restart()
		}
		if got, want := describe(t, "/m"), describe(t, dir); got != want {
			t.Fatalf("step %d:\n%swant\n%s", step, got, want)
		}
	}
}

func TestKillKeepsWhatPowerLossUndoes(t *testing.T) {
	m, f := withFile(t, "old")
	must(t, vfs.TryLock(f), overwrite(f, "newer"), vfs.Rename("/m/f", "/m/g"))
	h, err := vfs.Create("/m/h")
	must(t, err)
	must(t, overwrite(h, "h"), h.Sync(), h.Close()) // its content is synced, and its name is not
	other, err := vfs.Open("/m/g")
	must(t, err)
	if err := vfs.TryLock(other); !errors.Is(err, syscall.EWOULDBLOCK) || len(m.OpenFiles()) != 2 {
		t.Fatal(err, m.OpenFiles())
	}
	m.Kill()
	byPath := vfs.Remove("/m/g")
	m.Restart()
	if byFile := overwrite(f, "late"); !errors.Is(byPath, memfs.ErrDown) || !errors.Is(byFile, memfs.ErrDown) {
		t.Fatal(byPath, byFile)
	}
	other, err = vfs.Open("/m/g")
	must(t, err, vfs.TryLock(other))
	clone := m.Clone()
	m.PowerLoss(nil)
	want(t, m, "f=old")
	want(t, clone, "g=newer h=h")
	clone.SyncNames()
	must(t, clone.Damage("/m/g", 2))
	clone.PowerLoss(nil)
	want(t, clone, "g=ole h=h")
	want(t, m, "f=old")
}

func TestFailedSyncDropsData(t *testing.T) {
	m, f := withFile(t, "aaaa")
	m.SetHook(func(memfs.Op) error { return syscall.EIO })
	if w, s := overwrite(f, "bbbb"), f.Sync(); !errors.Is(w, syscall.EIO) || !errors.Is(s, syscall.EIO) {
		t.Fatal(w, s)
	}
	m.SetHook(nil)
	must(t, f.Sync())
	want(t, m, "f=bbaa")
	m.PowerLoss(nil)
	want(t, m, "f=aaaa")
}

func TestPowerLossTearsWritesButNotRenames(t *testing.T) {
	m, f := withFile(t, strings.Repeat("a", 1024))
	must(t, vfs.Mkdir("/m/d", 0o700), overwrite(f, strings.Repeat("b", 1024)), vfs.Rename("/m/f", "/m/d/f"))
	var seen []string
	for seed := range uint64(200) {
		c := m.Clone()
		c.PowerLoss(rand.New(rand.NewPCG(seed, 0)))
		files := c.Files()
		if len(files) != 1 {
			t.Fatalf("seed %d: %v", seed, files)
		}
		seen = append(seen, files[0]+"="+string(slices.Compact(c.Bytes(files[0]))))
	}
	slices.Sort(seen)
	if seen = slices.Compact(seen); len(seen) != 8 {
		t.Errorf("outcomes %v, want two names with a, b, ab and ba each", seen)
	}
}
