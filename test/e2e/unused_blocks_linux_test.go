package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/fsutil"
)

// TestUnusedBlocksStopNoReplica: a replica has 80 MiB of blocks that no checkpoint uses, as an abandoned checkpoint
// leaves them. It deletes them when another program fills its disk, whether it is running or stopped at that time.
func TestUnusedBlocksStopNoReplica(t *testing.T) {
	needRoot(t)
	c := newCluster(t)
	dir, kept := c.DirOf(2), t.TempDir()
	proctest.Run(t, exec.Command("cp", "-a", dir+"/.", kept)).Must()
	mount(t, "tmpfs", dir, "tmpfs", 0, "size=300m,mode=700")
	proctest.Run(t, exec.Command("cp", "-a", kept+"/.", dir)).Must()
	c.Start(1, 2, 3, 4)
	must(t, "submit", "--dir", c.Dir, "first")
	unused, other := filepath.Join(dir, "checkpoints", "blocks", fmt.Sprintf("%064d", 1)), filepath.Join(dir, "other")
	allocate := func(path string, bytes uint64) {
		proctest.Run(t, exec.Command("fallocate", "-l", fmt.Sprint(bytes), path)).Must()
	}
	for _, running := range []bool{true, false} {
		c.Stop(2)
		_ = os.Remove(other) // there is none in the first round
		if err := os.MkdirAll(filepath.Dir(unused), 0o700); err != nil {
			t.Fatal(err)
		}
		if allocate(unused, 80<<20); running {
			c.Start(2)
		}
		disk, err := fsutil.DiskOf(dir)
		if _, missing := os.Stat(unused); err != nil || missing != nil {
			t.Fatalf("with ample space: %v, %v", err, missing)
		}
		if allocate(other, disk.Free-4096); !running {
			c.Start(2)
		}
		wait.Until(t, "the unused block is deleted", func() bool {
			_, err := os.Stat(unused)
			return os.IsNotExist(err)
		})
		must(t, "submit", "--dir", c.Dir, "next")
		must(t, "status", "--dir", c.Dir, "--wait")
	}
}
