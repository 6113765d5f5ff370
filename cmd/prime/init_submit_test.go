package main

import (
	"fmt"
	"os"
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

// Only replicas that share a machine get longer timers and larger proposals in a larger cluster.
func TestInitScalesLocalSettings(t *testing.T) {
	t.Parallel()
	hosts := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(hosts, []byte("1 a\n2 b\n3 c\n4 d\n5 e\n6 f\n7 g\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for flags, want := range map[string]string{
		"--f 1":                                 "50ms 200ms 0",
		"--f 2":                                 "200ms 350ms 256",
		"--f 10":                                "1s 1s 256",
		"--f 2 --preset lan":                    "25ms 100ms 0",
		"--f 2 --preset wan":                    "100ms 500ms 8",
		"--f 2 --uplink-mbit 10000":             "200ms 350ms 0",
		"--f 2 --preset local --hosts " + hosts: "200ms 350ms 0",
	} {
		dir := filepath.Join(t.TempDir(), "c")
		must(t, append([]string{"init", "--dir", dir}, strings.Fields(flags)...)...)
		c, err := config.Load(filepath.Join(dir, "r2"))
		got := fmt.Sprint(c.Node.Suspect.Delta, c.Node.Suspect.Ping, c.Cluster.Limits.NamedBytes>>10)
		if err != nil || got != want {
			t.Errorf("%s: delta, ping and named KiB are %s, want %s; error: %v", flags, got, want, err)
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
