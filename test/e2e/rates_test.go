package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// TestRateLimitsAreVisible: a change of the rates prints what they allow, and the status shows the origin that they
// delay. Other origins are not affected.
func TestRateLimitsAreVisible(t *testing.T) {
	c := forgetful(t, "durable", "digest", replicasSubmit)
	c.Start(1, 2, 3, 4)
	r := c.Change(c.DirOf(1), "limits.origin_rate=16KiB")
	if r.Code != 0 || !strings.Contains(r.Err, "38 updates/s of 300 bytes") {
		t.Fatal(r)
	}
	file := filepath.Join(t.TempDir(), "updates")
	if err := os.WriteFile(file, []byte(strings.Repeat(strings.Repeat("x", 60_000)+"\n", 50)), 0o600); err != nil {
		t.Fatal(err)
	}
	updates, err := os.Open(file) // three minutes at that rate
	if err != nil {
		t.Fatal(err)
	}
	defer updates.Close()
	submit := command(t, "submit", "--dir", c.DirOf(2), "-")
	submit.Stdin = updates
	proctest.Start(t, submit)
	r2 := c.control(2)
	wait.For(t, func() error {
		out := c.Status(c.DirOf(2))
		if strings.Contains(out, "requests of r2; see limits.origin_rate") &&
			fullStatus(t, r2).Admission.Bottleneck == "rate" {
			return nil
		}
		return fmt.Errorf("the status does not show that r2 is rate limited:\n%s", out)
	})
	must(t, "submit", "--dir", c.DirOf(3), "not delayed")
	c.Kill(1, 2, 3, 4)
}
