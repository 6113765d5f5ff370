package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

func TestUplinkFlagWritesTheSetting(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"--uplink-mbit=10 --preset=wan": "uplink_bits = 9500000\n", "--uplink-mbit=1000": "uplink_bits = 950000000\n",
		"--preset=wan": "",
	} {
		dir := filepath.Join(t.TempDir(), "c")
		r1 := filepath.Join(dir, "r1")
		for _, args := range [][]string{
			{"init", "--dir", dir},
			{"join", "--dir", r1, "--running", filepath.Join(dir, config.ClusterFile), "--app=echo", "--preset=lan"},
		} {
			r := command(append(args, strings.Fields(flags)...)...)
			text, err := os.ReadFile(filepath.Join(r1, config.NodeFile))
			if err != nil || r.code != 0 || !strings.Contains(string(text), want) ||
				want == "" && strings.Contains(string(text), "uplink_bits =") {
				t.Fatalf("%s %s: want %q; %v, exit %d: %s\n%s", args[0], flags, want, err, r.code, r.err, text)
			}
			for _, name := range []string{config.NodeFile, config.ClusterFile, "operators.toml"} {
				_ = os.Remove(filepath.Join(r1, name)) // join fails if one remains
			}
		}
	}
}

func TestJoinRefusesASlowUplink(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--uplink-mbit=1000")
	r := command("join", "--dir", t.TempDir(), "--running", filepath.Join(dir, config.ClusterFile), "--uplink-mbit=100")
	if r.code != 2 || !strings.Contains(r.err, "first run prime change limits.origin_rate=") {
		t.Errorf("exit %d: %s", r.code, r.err)
	}
}

func TestCheckFollowsTheSendRates(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--preset=wan", "--uplink-mbit=10")
	for _, c := range []struct{ setting, load, note string }{
		{"uplink_bits = 9500000", "116.6 KiB/s", ""},
		{"", "48.6 KiB/s", "of r2: behind a router"},
		{"uplink_bits = 20000000", "116.6 KiB/s", "too high"},
		{"uplink_bits = 5000000", "none", "too low to use"},
		{"rate_bits = 3000000", "24.3 KiB/s", "remove it and set uplink_bits = 9500000 under [network]"},
		{"rate_bits = 1000000", "none", "remove it"},
	} {
		text := fmt.Appendf(nil, "id = 2\npreset = 'wan'\n[network]\n%s\n", c.setting)
		if err := os.WriteFile(filepath.Join(dir, "r2", config.NodeFile), text, 0o644); err != nil {
			t.Fatal(err)
		}
		load, note, _ := strings.Cut(must(t, "config", "check", "--dir", dir, "--uplink-mbit=10"), "note for node.toml")
		if !strings.Contains(load, "10 Mbit/s: "+c.load) || !strings.Contains(note, c.note) || c.note == "" && note != "" {
			t.Errorf("%q: want %q and %q:\n%s%s", c.setting, c.load, c.note, load, note)
		}
	}
}
