package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
)

func TestClusterDirectoryIsNotStarted(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--clients", "any")
	wantResult(t, command("submit", "--dir", dir, "x"), exitUsage, "--key: there is no", "prime clients keygen")
	wantResult(t, command("watch", "--dir", dir), exitFailed, "is a cluster directory", "prime follow")
}

func TestDirMayBeTheClusterFile(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	for _, line := range []string{"config show --dir", "status --dir"} {
		want := must(t, append(strings.Fields(line), c.dir)...)
		wantResult(t, command(append(strings.Fields(line), c.path(config.ClusterFile))...), exitDone, want)
	}
}

func TestCompleteRevocation(t *testing.T) {
	t.Parallel()
	c := serveWithoutClients(t)
	_, public := frontendFile(t, "x")
	key := fmt.Sprintf("%x", public)
	for _, flags := range [][2]string{{"--add-client", "--remove-reader"}, {"--add-reader", "--remove-client"}} {
		wantResult(t, c.change(flags[0], key), exitDone)
		wantResult(t, c.change(flags[1], key), exitDone)
		left, err := config.LoadCluster(c.path(config.ClusterFile))
		if err != nil || len(left.Clients)+len(left.Readers) != 0 {
			t.Errorf("clients %x and readers %x remain: %v", left.Clients, left.Readers, err)
		}
	}
	wantResult(t, c.change("--remove-client", key, "--remove-reader", key), exitDone, "nothing to change")
	wantResult(t, c.change("--remove-client", strings.Repeat("ab", 32)), exitUsage, "is not listed")
}

func TestPublicCopyOfForcedChange(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.away(3, 4)
	file, public := c.path("forced.json"), c.path("forced.public.json")
	wantResult(t, c.change(append(c.replacements(t, 3, 4), "--survivors", "--out", file)...), exitDone)
	wantResult(t, command("change", "sign", "--yes", "--dir", c.dir, "--operator-key", c.path("operator.key"), public),
		exitDone, "prime change submit --dir "+c.dir+" "+file)
	if err := os.Truncate(public, 100); err != nil {
		t.Fatal(err)
	}
	wantResult(t, command("change", "submit", "--yes", "--dir", c.dir, file), exitDone, public+" are ignored")
}

func TestOverviewNamesQuorumLoss(t *testing.T) {
	t.Parallel()
	for o, want := range map[*overview]bool{
		{MayFail: -1, Replicas: []standing{{otherKey: true}}}:    true,
		{MayFail: -1, Replicas: []standing{{State: "renewing"}}}: true,
		{MayFail: -1, Replicas: []standing{{State: stateAway}}}:  false,
		{MayFail: 0, Replicas: []standing{{otherKey: true}}}:     false,
	} {
		o.Answering = 1
		if notes := strings.Join(o.notes(), "\n"); strings.Contains(notes, "--survivors") != want {
			t.Errorf("%+v: %q", o.Replicas, notes)
		}
	}
}

func TestConfigCheckReportsShortTimers(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--preset=wan", "--uplink-mbit=20")
	file := filepath.Join(dir, "r2", config.NodeFile)
	setPreset := func(name string) {
		if err := os.WriteFile(file, fmt.Appendf(nil, "id = 2\npreset = %q\n", name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	check := func(flags ...string) result {
		return command(append([]string{"config", "check", "--dir", dir}, flags...)...)
	}
	setPreset("lan")
	wantResult(t, check("--uplink-mbit=20"), exitUsage, file, `set preset = "wan"`)
	wantResult(t, check(), exitDone, "needs the timers")
	wantResult(t, check("--uplink-mbit=100"), exitDone)
	setPreset("wan")
	if r := check("--uplink-mbit=20"); r.code != exitDone || strings.Contains(r.out, "timers") {
		t.Errorf("after the remedy: %+v", r)
	}
	for id := 1; id <= 4; id++ { // an operator's directory does not show the timers
		if err := os.RemoveAll(filepath.Join(dir, fmt.Sprint("r", id))); err != nil {
			t.Fatal(err)
		}
	}
	wantResult(t, check("--uplink-mbit=20"), exitDone, "needs the timers")
}

func TestJoinWarnsOfShortTimers(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "r1")
	must(t, "keygen", "--dir", dir, "--id=1")
	wantResult(t, command("join", "--dir", dir, "--f=0", "--preset=lan", "--limits=wan", "--uplink-mbit=20",
		filepath.Join(dir, "r1.public.toml")), exitDone, "need longer timers")
}
