package main

import (
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/monitor"
)

// checkApplicationHealth starts and stops an application at each daemon of an idle cluster, and checks the conditions
// that peers and operators see.
func checkApplicationHealth(t *testing.T, dir string) {
	cluster, err := config.LoadCluster(filepath.Join(dir, clusterDir, config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	await := func(r config.Replica, want monitor.Condition) {
		t.Helper()
		wait.For(t, func() error {
			s, err := survey.Ask(t.Context(), r, time.Minute, (*operator.Conn).State)
			if err != nil || s.Doing != "running" || s.Health != string(want) {
				return fmt.Errorf("r%d is %s and %s, want %s (%v)", r.ID, s.Doing, s.Health, want, err)
			}
			return nil
		})
	}
	var applications []io.Closer
	for _, r := range cluster.Replicas {
		await(r, monitor.Unavailable)
		in, err := ipc.Listen(ipc.ApplicationPath(dir, r.ID))
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		applications = append(applications, in)
		go func() { _, _ = io.Copy(io.Discard, in) }()
	}
	for _, r := range cluster.Replicas {
		await(r, monitor.OK)
	}
	for i, r := range cluster.Replicas {
		_ = applications[i].Close()
		await(r, monitor.Unavailable)
	}
}

func TestSecureByDefault(t *testing.T) {
	install(t, fourServers)
	expect(t, "./gen_keys --servers-submit", 0, "warning: a single compromised server can forge updates")
	expect(t, "./gen_keys", 0, "prime change application_version=2")
	install(t, fourServers)
	expect(t, "./gen_keys", 0)
	expect(t, "./gen_keys", 0)
	expect(t, "./gen_keys --servers-submit", 2, "exists without it")
	if cfg, err := config.Load(replicaDir(1)); err != nil || cfg.Cluster.ApplicationVersion != 2 {
		t.Errorf("got version %d, %v", cfg.Cluster.ApplicationVersion, err)
	}
}
