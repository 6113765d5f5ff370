package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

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

// Only replicas that share a machine get a longer suspect.delta in a larger cluster.
func TestInitScalesLocalDelta(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]time.Duration{
		"--f 1":              50 * time.Millisecond,
		"--f 2":              200 * time.Millisecond,
		"--f 10":             time.Second,
		"--f 2 --preset lan": 25 * time.Millisecond,
	} {
		dir := filepath.Join(t.TempDir(), "c")
		must(t, append([]string{"init", "--dir", dir}, strings.Fields(flags)...)...)
		c, err := config.Load(filepath.Join(dir, "r2"))
		if err != nil || c.Node.Suspect.Delta != want {
			t.Errorf("%s: suspect.delta is %s, want %s; error: %v", flags, c.Node.Suspect.Delta, want, err)
		}
		must(t, "config", "check", "--dir", filepath.Join(dir, "r2"))
	}
}

func TestInitApp(t *testing.T) {
	t.Parallel()
	for want, flags := range map[string][]string{"echo": nil, "socket": {"--app", "socket"}} {
		dir := filepath.Join(t.TempDir(), "demo")
		must(t, append([]string{"init", "--dir", dir}, flags...)...)
		for _, replica := range []string{"r1", "r2", "r3", "r4"} {
			if cfg, err := config.Load(filepath.Join(dir, replica)); err != nil || cfg.Node.App.Kind != want {
				t.Errorf("%s with %q: app.kind is %q, %v", replica, flags, cfg.Node.App.Kind, err)
			}
		}
	}
	wantResult(t, command("init", "--dir", filepath.Join(t.TempDir(), "demo"), "--app", "etcd"), exitUsage, "--app")
}
