package main

import (
	"errors"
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
	results := filepath.Join(dir, datadir.ResultsFile)
	if err := os.WriteFile(results, []byte("mark"), 0o600); err != nil {
		t.Fatal(err)
	}
	must(t, "downgrade", "--dir", dir)
	if left, _ := os.ReadFile(results); len(left) > 0 {
		t.Errorf("%s still has %q", results, left)
	}
	running, err := datadir.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	wantResult(t, command("downgrade", "--dir", dir), exitFailed, "stop it first")
}

func TestDowngradeChecksTheStoreVersion(t *testing.T) {
	t.Parallel()
	dir := newStoppedReplica(t)
	cfg, err := config.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	downgrade := func(kind string, version int) result {
		cfg.Cluster.Rules, cfg.Cluster.ApplicationVersion, cfg.Node.App.Kind = 8, version, kind
		err := errors.Join(os.WriteFile(filepath.Join(dir, config.ClusterFile), cfg.Cluster.Encode(), 0o600),
			os.WriteFile(filepath.Join(dir, config.NodeFile), cfg.Node.Encode(), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		return command("downgrade", "--dir", dir)
	}
	wantResult(t, downgrade(config.AppEtcd, 3), exitFailed, "store version 3")
	wantResult(t, downgrade(config.AppEtcd, 2), exitDone)
	wantResult(t, downgrade(config.AppEmbedded, 3), exitDone)
}
