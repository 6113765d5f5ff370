package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

// wideAreaDir creates a cluster with the preset wan.
func wideAreaDir(t *testing.T, flags string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "c")
	wantResult(t, command(append([]string{"init", "--dir", dir, "--preset=wan"}, strings.Fields(flags)...)...), exitDone)
	return dir
}

// wantCheck expects one text in the output of prime config check, and not the other.
func wantCheck(t *testing.T, dir, flags, want, unwanted string) {
	t.Helper()
	out := must(t, append([]string{"config", "check", "--dir", dir}, strings.Fields(flags)...)...)
	if !strings.Contains(out, want) || strings.Contains(out, unwanted) {
		t.Errorf("%s %s: want %q without %q:\n%s", dir, flags, want, unwanted, out)
	}
}

func setNetwork(t *testing.T, dir string, id int, settings string) {
	t.Helper()
	text := fmt.Appendf(nil, "id = %d\npreset = 'wan'\n[network]\n%s\n", id, settings)
	if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("r", id), config.NodeFile), text, 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestCheckRecommendsHigherRatesOnlyWithPacing(t *testing.T) {
	t.Parallel()
	const flag, change = "--uplink-mbit=10", "run prime change limits.origin_rate=284KiB\n"
	dir := wideAreaDir(t, flag)
	for id := range 5 { // as 1.6.0 created it
		file := filepath.Join(dir, config.ClusterFile)
		if id > 0 {
			file = filepath.Join(dir, fmt.Sprint("r", id), config.ClusterFile)
			setNetwork(t, dir, id, "")
		}
		c, err := config.LoadCluster(file)
		if c.Limits.OriginRate = 162 << 10; err != nil || os.WriteFile(file, c.Encode(), 0o644) != nil {
			t.Fatal("cannot edit", file, err)
		}
	}
	wantCheck(t, dir, "", "repeat this check with --uplink-mbit", change)
	wantCheck(t, dir, flag, "116.6 KiB/s, or 278 updates/s of 300 bytes (estimate)", "bound holds")
	for id := 1; id <= 4; id++ {
		wantCheck(t, dir, flag, "set uplink_bits = 9500000 under [network] at every replica", change)
		setNetwork(t, dir, id, "uplink_bits = 9500000")
	}
	wantCheck(t, dir, flag, change, "the other replicas")
	wantCheck(t, filepath.Join(dir, "r1"), flag, "the other replicas also run with network.uplink_bits, "+change,
		"bound holds")
	setNetwork(t, dir, 2, "uplink_bits = 9500000\nrate_bits = 3000000")
	wantCheck(t, dir, flag, "58.3 KiB/s", change)
}

func TestCheckVouchesOnlyForTestedClusters(t *testing.T) {
	t.Parallel()
	const flag, holds = "--uplink-mbit=10", "(tested at 90 %: the latency bound holds"
	wantCheck(t, wideAreaDir(t, flag+" --auth=replica"), flag, "(estimate)", holds)
	dir := wideAreaDir(t, flag)
	wantCheck(t, dir, flag, holds+")", "prime change limits")
	wantCheck(t, dir, "", "10 Mbit/s: 116.6 KiB/s, or 278 updates/s of 300 bytes "+holds, "uplink_bits")
	wantCheck(t, filepath.Join(dir, "r1"), flag, holds+", if every replica paces", "estimate")
	setNetwork(t, dir, 2, "uplink_bits = 20000000")
	wantCheck(t, dir, flag, "(estimate)", holds)
	setNetwork(t, dir, 2, "")
	wantCheck(t, dir, flag, "after prime change limits.origin_rate=162KiB: 116.6 KiB/s", holds)
	wantCheck(t, wideAreaDir(t, "--uplink-mbit=20"), "--uplink-mbit=20", "(estimate)", holds)
	wantCheck(t, wideAreaDir(t, flag+" --f=2"), flag, holds+")", "estimate")
	wantCheck(t, wideAreaDir(t, "--f=5"), flag, "limits.origin_rate=32KiB limits.proposal_rate=7", "updates/s")
}

func TestJoinWarnsOfTheRunningRates(t *testing.T) {
	t.Parallel()
	dir := wideAreaDir(t, "--uplink-mbit=20")
	r1 := filepath.Join(dir, "r1")
	for flag, want := range map[string]string{
		"--preset=wan": "does not pace", "--uplink-mbit=15": "below 20 Mbit/s", "--uplink-mbit=20": "",
	} {
		for _, name := range []string{config.NodeFile, config.ClusterFile, "operators.toml"} {
			_ = os.Remove(filepath.Join(r1, name)) // join fails if one remains
		}
		r := command("join", "--dir", r1, "--running", filepath.Join(dir, config.ClusterFile), "--preset=wan",
			"--app=echo", flag)
		if r.code != exitDone || !strings.Contains(r.err, want) || want == "" && strings.Contains(r.err, "uplink") {
			t.Errorf("%s: want %q: %+v", flag, want, r)
		}
	}
}

func TestOverlayIsToldTheLowerRate(t *testing.T) {
	t.Parallel()
	cfg, err := config.Load(filepath.Join(wideAreaDir(t, "--uplink-mbit=10"), "r1"))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Node.Network.Overlay = "topology.toml"
	if got := pacingAdvice(cfg.Cluster, 0, cfg.Node); !strings.HasSuffix(got, "limits.origin_rate=162KiB") {
		t.Errorf("got %q, want the command for 162 KiB/s", got)
	}
}
