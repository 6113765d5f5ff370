package e2e

import (
	"strings"
	"testing"
)

// A change without edits updates an operator's directory, and prints the differences only to standard error.
func TestOperatorUpdatesOutdatedFiles(t *testing.T) {
	c, outdated := forgetful(t, "durable", "digest"), t.TempDir()
	c.Start(1, 2, 3, 4)
	copyInto(t, outdated, c.DirOf(1), "cluster.toml", "operators.toml")
	c.Change(c.DirOf(1), "name=other").Must()
	for _, differs := range []bool{true, false} {
		r := c.Change(outdated)
		if r.Code != 0 || strings.Contains(r.Err, "→ other") != differs ||
			!strings.HasPrefix(r.Out, "nothing to change") {
			t.Errorf("differences expected: %v; %v", differs, r)
		}
	}
}
