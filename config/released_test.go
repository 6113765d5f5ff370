package config

import (
	"bytes"
	"fmt"
	"os"
	"testing"
)

// TestReleasedRulesSince: a cluster that was raised to rules 9 keeps the digest that release 1.10.0 computes.
func TestReleasedRulesSince(t *testing.T) {
	t.Parallel()
	const want = "1d52516c7d84492fd6665bf56ae8eef8af62d5eaaeeab86750ac5f8b331b2a90"
	text, err := os.ReadFile("testdata/cluster-1.8.0.toml")
	if err != nil {
		t.Fatal(err)
	}
	text = bytes.Replace(text, []byte("\nepoch = 1\n"), []byte("\nepoch = 3\n"), 1)
	text = bytes.Replace(text, []byte("\nrules = 8\n"), []byte("\nrules = 9\nrules_since = 2\n"), 1)
	c, err := ParseCluster(ClusterFile, text)
	if got := fmt.Sprintf("%x", c.Digest()); err != nil || c.RulesSince != 2 || got != want {
		t.Errorf("rules_since is %d, and the digest %s, want 2 and %s: %v", c.RulesSince, got, want, err)
	}
}
