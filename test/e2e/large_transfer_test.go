package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// TestTransferUnderLoad wipes a replica and takes a backup while a steady load replaces the history. PRIME_LARGE sets
// the size of the state, such as 1GiB.
func TestTransferUnderLoad(t *testing.T) {
	c := newCluster(t, "--readers", "any")
	c.Set("history", "512")
	if os.Getenv("PRIME_LARGE") == "" {
		c.Set("checkpoint_ordinals", "512")
	} else { // checkpoints are 30 s apart, and 1 GiB takes about 50 s
		c.Set("checkpoint_ordinals", "3000")
		c.Set("rate_bits", "0\nuplink_bits = 60_000_000\nreader_bits = 40_000_000")
	}
	c.Set("kind", `"store"`)
	c.Set("store_bytes", fmt.Sprintf("%q", cmp.Or(os.Getenv("PRIME_LARGE"), "32MiB")))
	c.Start(1, 2, 3, 4)
	load := spawn(t, "prime", "bench", "--dir", c.Dir, "--origin", "1", "--rate", "100", "--payload", "3000",
		"--duration", "1h", "--write-to-service")
	defer load.Kill()
	wait.Within(t, 5*patience, func() error { return unless(c.status(1).Checkpoints.Stable > 0, "no checkpoint") })
	t.Run("replica", c.wipeUnderLoad)
	t.Run("backup", c.backUpOnce)
}

func (c *cluster) wipeUnderLoad(t *testing.T) {
	c.Kill(4)
	for _, name := range []string{"checkpoints", "wal"} {
		if err := os.RemoveAll(filepath.Join(c.DirOf(4), name)); err != nil {
			t.Fatal(err)
		}
	}
	must(t, "recover", "--dir", c.DirOf(4), "--why", "rejuvenation")
	begun, from := time.Now(), c.status(1).Ordinal
	c.Spawn(4)
	c.Procs[4].Timeout = 10 * patience
	proctest.WaitReady(c.Procs[4])
	wait.Within(t, 10*patience, func() error {
		theirs, own := c.status(1), c.status(4)
		return unless(own.State == "running" && own.Application.Ordinal+16 > theirs.Ordinal, "r4 has not rejoined")
	})
	own, size := c.status(4), c.status(1).Checkpoints.Bytes
	t.Logf("rejoined after %v and %d ordinals, with %d of %d MiB fetched and %d checkpoints installed",
		time.Since(begun), own.Ordinal-from, own.Checkpoints.Fetched>>20, size>>20, own.Checkpoints.Jumps)
	if own.Checkpoints.Fetched > size+size/4 && os.Getenv("PRIME_LARGE") != "" { // a small state may be fetched again
		t.Error("want one transfer")
	}
}

func (c *cluster) backUpOnce(t *testing.T) {
	begun, from := time.Now(), c.status(1).Ordinal
	backup := spawn(t, "prime", "backup", "--dir", filepath.Join(c.DirOf(1), "cluster.toml"), "--json",
		filepath.Join(t.TempDir(), "backup"))
	if backup.Timeout = 10 * patience; backup.WaitExit() != 0 {
		t.Fatal("the backup has failed")
	}
	progress, result, _ := strings.Cut(backup.Output(), "{")
	fetched := slices.Compact(regexp.MustCompile(`checkpoint of ordinal \d+`).FindAllString(progress, -1))
	if t.Log(progress); len(fetched) > 1 {
		t.Errorf("want one transfer, got %q", fetched)
	}
	var taken struct{ Ordinal uint64 }
	if err := json.Unmarshal([]byte("{"+result), &taken); err != nil || taken.Ordinal < from {
		t.Errorf("the backup has ordinal %d, want at least %d: %v", taken.Ordinal, from, err)
	}
	t.Logf("backup begun at ordinal %d has %d, and ended at %d after %v", from, taken.Ordinal, c.status(1).Ordinal,
		time.Since(begun))
}

func unless(ok bool, problem string) error {
	if ok {
		return nil
	}
	return errors.New(problem)
}
