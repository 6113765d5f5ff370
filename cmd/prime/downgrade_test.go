package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
)

// TestDowngradeRefusals: test/releases runs release 1.9.0 after the command.
func TestDowngradeRefusals(t *testing.T) {
	t.Parallel()
	dir := newStoppedReplica(t)
	wantResult(t, command("downgrade", "--dir", dir), exitFailed, "release 1.9.0 supports at most 8")
	wantResult(t, command("downgrade", "--dir", filepath.Dir(dir)), exitUsage, "not a replica directory")

	file := filepath.Join(dir, config.ClusterFile)
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, regexp.MustCompile(`(?m)^rules = \d+`).ReplaceAll(text, []byte("rules = 8")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	must(t, "downgrade", "--dir", dir)
	running, err := datadir.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	wantResult(t, command("downgrade", "--dir", dir), exitFailed, "stop it first")
}
