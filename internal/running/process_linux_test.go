package running

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// TestNoCore: a process that ends by a signal leaves its memory to nobody, whatever takes cores on its machine. What it
// sets holds for the whole process, so the test runs itself in one of its own.
func TestNoCore(t *testing.T) {
	const own = "PRIME_TEST_NO_CORE"
	if os.Getenv(own) == "" {
		t.Parallel()
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestNoCore$")
		cmd.Env = append(os.Environ(), own+"=1", "GOTRACEBACK=")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	endBySignal()
	if dumps, err := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0); dumps != 0 || err != nil {
		t.Errorf("the kernel would give away this process's memory: %d, %v", dumps, err)
	}
}

// TestRefusedAsRoot checks that the record of a refused start belongs to the directory's owner.
func TestRefusedAsRoot(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can give a folder to somebody else")
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, config.NodeFile), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(dir, 4711, 4711); err != nil {
		t.Fatal(err)
	}
	noteRefusal(dir, errors.New("refused"))
	if info, err := os.Lstat(filepath.Join(dir, dirlock.LockFile)); err != nil || info.Sys().(*syscall.Stat_t).Uid != 4711 {
		t.Errorf("the lock does not belong to the directory's owner: %v", err)
	}
}
