package main

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

func TestInitAndExportSelectTheRules(t *testing.T) {
	t.Parallel()
	load := func(file string) config.Cluster {
		c, err := config.LoadCluster(file)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	newest := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", newest, "--secure", "--preset", "wan")
	original := load(filepath.Join(newest, config.ClusterFile))
	for rules := 1; rules <= config.NewestRules; rules++ {
		dir, flag := filepath.Join(t.TempDir(), "c"), fmt.Sprint("--rules=", rules)
		file := filepath.Join(dir, config.ClusterFile)
		must(t, "init", "--dir", dir, "--preset", "wan", flag)
		if got := max(load(file).Rules, config.ReleaseRules); got != rules {
			t.Errorf("init %s created rules %d", flag, got)
		}
		if err := os.WriteFile(file, []byte(must(t, "config", "export", "--dir", newest, flag)), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := load(file); max(got.Rules, config.ReleaseRules) != rules || got.ID != original.ID ||
			!reflect.DeepEqual(got.Replicas, original.Replicas) || !reflect.DeepEqual(got.Clients, original.Clients) {
			t.Errorf("export %s printed\n%s", flag, got.Encode())
		}
	}
}

func TestJoinSelectsTheRules(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	var files []string
	for _, id := range []string{"1", "2", "3", "4"} {
		must(t, "keygen", "--dir", filepath.Join(root, id), "--id", id, "--host", "192.0.2."+id)
		files = append(files, filepath.Join(root, id, "r"+id+".public.toml"))
	}
	for i, rules := range []int{1, 6, config.NewestRules} {
		dir, flag := filepath.Join(root, fmt.Sprint(i+1)), fmt.Sprint("--rules=", rules)
		must(t, append([]string{"join", "--dir", dir, flag}, files...)...)
		c, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
		if got := max(c.Rules, config.ReleaseRules); err != nil || got != rules {
			t.Errorf("join %s created rules %d: %v", flag, got, err)
		}
	}
}

func TestUnusableRulesAreRefused(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"init --rules 0", "init --rules 99", "init --rules 3 --secure",
		"join --rules 99 r1.public.toml", "config export --rules 0"} {
		r := command(append(strings.Fields(args), "--dir", filepath.Join(t.TempDir(), "c"))...)
		if r.code != exitUsage || !strings.Contains(r.err, "--rules: ") {
			t.Errorf("%s: exit %d, %s", args, r.code, r.err)
		}
	}
}
