package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
)

// TestDifferencesBetweenPeers: an address that r1 spells differently, and operators that r3 lacks, show in the status
// and in the log of a cluster that orders normally. The warnings end when the files are corrected.
func TestDifferencesBetweenPeers(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	write := func(path string, text []byte) {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	shows := func(id int, text string, want bool, flags ...string) {
		t.Helper()
		wait.For(t, func() error {
			status := c.Status(c.DirOf(id), flags...)
			if regexp.MustCompile(text).MatchString(status) == want {
				return nil
			}
			return fmt.Errorf("r%d: %q in the status is not %v:\n%s", id, text, want, status)
		})
	}
	file, operators := filepath.Join(c.DirOf(1), "cluster.toml"), filepath.Join(c.DirOf(3), "operators.toml")
	original, err := os.ReadFile(file)
	if err == nil {
		err = os.Rename(operators, operators+".old")
	}
	if err != nil {
		t.Fatal(err)
	}
	write(file, regexp.MustCompile(`(?s)^(.*\npeers = ")127.0.0.1`).ReplaceAll(original, []byte("${1}localhost")))
	c.Start(1, 2, 3, 4)

	shows(1, `DIFFERS +r2, r3, r4 have other addresses for peers of r4 \(here "localhost:`, true)
	shows(2, `DIFFERS +r1 has other addresses for peers of r4 \(here "127.0.0.1:`, true)
	shows(2, `"peer-addresses"`, true, "--json")
	shows(2, `DIFFERS +r3 has no readable operators.toml`, true)
	c.Procs[2].WaitText("r1 has other addresses")

	shows(1, `DIFFERS +r3 has no readable operators.toml`, true)
	write(file, original)
	if err := os.Rename(operators+".old", operators); err != nil {
		t.Fatal(err)
	}
	shows(1, "operators.toml", false)
	shows(1, "r2, r3, r4 have other addresses", true) // it votes by the addresses that it was started with
	c.Stop(1)
	c.Start(1)
	shows(2, "DIFFERS", false)
}
