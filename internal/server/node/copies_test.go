package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/storage"
)

// TestCopyCutShort: a replica whose log ends early, because a copy of its folder did, does not start, and says what to
// do; the others have no reason to convict it.
func TestCopyCutShort(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, testCopyCutShort)
}

func testCopyCutShort(t *testing.T) {
	c := durableCluster(t)
	c.openAll()
	c.runAll(20, 1, 2, 3, 4)
	c.nodes[1].CloseNow()
	dir := c.config(2).Dir
	names, err := filepath.Glob(filepath.Join(dir, LogFolder, "*.log"))
	if err != nil || len(names) == 0 {
		t.Fatal(names, err)
	}
	last := names[len(names)-1]
	whole, err := os.ReadFile(last)
	if err != nil {
		t.Fatal(err)
	}
	written := len(strings.TrimRight(string(whole), "\x00"))
	if err := os.Truncate(last, int64(written/2)); err != nil {
		t.Fatal(err)
	}
	_, err = openNode(c.config(2), echo, Options{Transport: c.net.Endpoint(2)})
	if !errors.Is(err, ErrStorage) || !errors.Is(err, storage.ErrDamaged) ||
		!strings.Contains(err.Error(), "copy it again") {
		t.Fatalf("half of its log is missing: %v", err)
	}
	if err := os.WriteFile(last, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	c.open(2, echo, Options{Check: true})
	c.runAll(5, 1, 2, 3, 4)
	c.settle(1, 1, 2, 3, 4)
}

// TestPutBack: a copied directory is no copy once the replica has run there.
func TestPutBack(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, testPutBack)
}

func testPutBack(t *testing.T) {
	c := durableCluster(t)
	c.openAll()
	c.runAll(5, 1, 2, 3, 4)
	c.nodes[1].CloseNow()
	dir := c.config(2).Dir
	if err := os.Rename(dir, dir+".old"); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS(dir+".old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(dir, "replica.key"), 0o600); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(dir, dirlock.MarkerFile))
	if err != nil || !strings.Contains(string(b), `"born"`) {
		t.Skip("this file system does not say when a file was made", err)
	}
	n := c.open(2, echo, Options{Check: true})
	c.runAll(5, 1, 2, 3, 4)
	n.CloseNow()
	if n = c.open(2, echo, Options{Check: true}); n.dir.Copied() {
		t.Error("it has run here, and takes the folder for a copy again")
	}
}
