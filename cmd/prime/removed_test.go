package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRemovedUsageNamesTheRemedy(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	for line, remedy := range map[string]string{
		"init --rules 7": "omit the flag", "init --rules 0": "omit the flag", "init --rules 9": "omit the flag",
		"join r1.public.toml --rules 7":             "omit the flag",
		"config import --address address --rules 7": "omit the flag",
		"config export --rules 7":                   "a copy of cluster.toml",
	} {
		wantResult(t, command(append(strings.Fields(line), "--dir", dir)...), exitUsage, remedy)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused command has created the directory")
	}
	must(t, "init", "--dir", dir, "--rules", "8")
}
