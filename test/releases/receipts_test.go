package releases

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRelease5ReadsNewReceiptsAndBackups: 1.5.0 verifies the files that carry rosters, and today's version also a
// compact receipt, all with the first configuration.
func TestRelease5ReadsNewReceiptsAndBackups(t *testing.T) {
	release5.program(t, "prime")
	c := newCluster(t, today, "--readers", "any", "--rules", "7")
	c.application("digest")
	c.start(today, c.all...)
	anchor, dir := c.copyTrustAnchor(), t.TempDir()
	full, compact, backup := filepath.Join(dir, "full"), filepath.Join(dir, "compact"), filepath.Join(dir, "backup")
	for _, id := range c.all[:3] {
		c.rotateKey(id)
	}
	today.prime(t, "submit", "--dir", anchor, "--receipt", full, "open")
	today.prime(t, "submit", "--dir", anchor, "--receipt", compact, "--compact", "open")
	today.prime(t, "backup", "--dir", anchor, backup)
	for _, file := range []string{full, backup} {
		if text, err := os.ReadFile(file); err != nil || !strings.Contains(string(text), "# roster ") {
			t.Errorf("%s has no rosters: %v", file, err)
		}
	}
	for _, r := range []*release{release5, today} {
		r.prime(t, "verify", "--dir", anchor, full)
		r.prime(t, "backup", "check", "--trust", anchor, backup)
	}
	today.prime(t, "verify", "--dir", anchor, "--payload", "open", compact)
	if text, err := os.ReadFile(compact); err != nil || len(text) > 4000+3*1000 {
		t.Errorf("the compact receipt has %d bytes: %v", len(text), err)
	}
}
