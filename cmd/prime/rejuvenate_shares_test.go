package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
)

// TestRejuvenateWarnsOfKeyShares checks that only a cluster with threshold signatures gets the warning, on stderr.
func TestRejuvenateWarnsOfKeyShares(t *testing.T) {
	t.Parallel()
	for proof, want := range map[string]int{"list": 0, "bls": 1} {
		c, dir := serveChangeable(t, group.MustNew(1, 0)), filepath.Join(t.TempDir(), "c")
		must(t, "init", "--dir", dir, "--proof", proof)
		made, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
		if err != nil {
			t.Fatal(err)
		}
		for i, s := range c.seats { // they share the list of replicas
			s.runs.Proof, s.runs.Replicas[i].ShareKey = made.Proof, made.Replicas[i].ShareKey
		}
		if err := os.WriteFile(c.path(config.ClusterFile), c.seats[0].runs.Encode(), 0o600); err != nil {
			t.Fatal(err)
		}
		r := command("rejuvenate", "--dir", c.dir, "--dry-run", "--json")
		if r.code != 0 || strings.Count(r.err, "prime change proof=list") != want || !decode[turnView](t, r.out).Safe {
			t.Errorf("%s: exit %d: %s%s", proof, r.code, r.out, r.err)
		}
	}
}
