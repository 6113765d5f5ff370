package main

import (
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
)

func TestInitWithApplicationVersion(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--app", "embedded", "--application-version", "39")
	c, err := config.LoadCluster(filepath.Join(dir, "r2", config.ClusterFile))
	if err != nil || c.ApplicationVersion != 39 {
		t.Errorf("got version %d and %v, want 39", c.ApplicationVersion, err)
	}
}
