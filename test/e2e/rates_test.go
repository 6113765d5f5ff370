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
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := forgetful(t, "durable", "digest", replicasSubmit)
	c.start(1, 2, 3, 4)
	r := prime(t, nil, "change", "--dir", c.folder(1), "--operator-key", filepath.Join(c.dir, "operator.key"), "--yes",
		"limits.origin_rate=16KiB")
	if r.code != 0 || !strings.Contains(r.err, "38 updates/s of 300 bytes") {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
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
	submit := command(t, "submit", "--dir", c.folder(2), "-")
	submit.Stdin = updates
	proctest.Start(t, submit)
	r2 := c.control(2)
	wait.For(t, func() error {
		out := statusOf(t, c.folder(2))
		if strings.Contains(out, "requests of r2; see limits.origin_rate") &&
			fullStatus(t, r2).Admission.Bottleneck == "rate" {
			return nil
		}
		return fmt.Errorf("the status does not show that r2 is rate limited:\n%s", out)
	})
	must(t, "submit", "--dir", c.folder(3), "not delayed")
	c.kill(1, 2, 3, 4)
}
