package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

// TestInitWithoutReplicasSubmit: the flag is in the cluster's file, and prime init says who is left.
func TestInitWithoutReplicasSubmit(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	out := must(t, "init", "--dir", dir, "--auth", "client", "--clients", "none", "--no-replicas-submit")
	c, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	if err != nil || !c.NoReplicaUpdates || !strings.Contains(out, "no client or replica may submit") {
		t.Errorf("%v, %v\n%s", c.NoReplicaUpdates, err, out)
	}
}
