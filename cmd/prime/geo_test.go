package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

func loadReplica(t *testing.T, dir string) config.Config {
	t.Helper()
	cfg, err := config.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestInitAndJoinAgreeOnGeo(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	geo, files := []string{"--preset=geo", "--uplink-mbit=1000", "--dir"}, []string{}
	for _, id := range []string{"1", "2", "3", "4"} {
		out := must(t, "keygen", "--dir", filepath.Join(root, id), "--id", id, "--host", "192.0.2."+id, "--json")
		files = append(files, decode[map[string]any](t, out)["public_file"].(string))
	}
	run := func(name, dir string, more ...string) {
		r := command(append(append(append([]string{name}, geo...), filepath.Join(root, dir)), more...)...)
		if r.code != 0 || strings.Contains(r.err, "rate limits") {
			t.Fatalf("%s: exit %d: %s", name, r.code, r.err)
		}
	}
	run("init", "c")
	run("join", "1", append(files, "--operator", operatorKeyOf(t, filepath.Join(root, "c")))...)
	run("join", "2", "--app=echo", "--running", filepath.Join(root, "1", config.ClusterFile))
	for _, dir := range []string{"c/r1", "1", "2"} {
		cfg := loadReplica(t, filepath.Join(root, dir))
		if l, n := cfg.Cluster.Limits, cfg.Node; l.ProposalRate != 50 || l.NamedBytes != 128<<10 || n.Preset != "wan" ||
			n.Timing.Propose != 20*time.Millisecond || n.Queues.RequestBytes != 256<<10 || n.Network.UplinkBits != 950e6 {
			t.Errorf("%s: got %+v and %+v", dir, l, n)
		}
		if out := must(t, "config", "check", "--dir", filepath.Join(root, dir)); strings.Contains(out, "geo") {
			t.Errorf("%s needs no advice:\n%s", dir, out)
		}
	}
}

func operatorKeyOf(t *testing.T, dir string) string {
	text, err := os.ReadFile(filepath.Join(dir, "operators.toml"))
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`[0-9a-f]{64}`).FindString(string(text))
}

func TestGeoRefusesOtherFlags(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"init":                                "add --uplink-mbit",
		"join":                                "add --uplink-mbit",
		"join --uplink-mbit=100 --limits=lan": "omit --limits",
	} {
		r := command(append(strings.Fields(line), "--preset=geo", "--dir", filepath.Join(t.TempDir(), "c"))...)
		if r.code != 2 || !strings.Contains(r.err, want) {
			t.Errorf("%s: exit %d: %s", line, r.code, r.err)
		}
	}
}

// The advice of prime config check must lead from the preset wan to geo, and from geo to a slower uplink.
func TestCheckLeadsToGeo(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ from, mbit, timers, change string }{
		{"--preset=wan --uplink-mbit=1000", "1000", `propose = "20ms", request = "10ms", ack = "10ms" and summary = "10ms"`,
			"limits.origin_rate=4800KiB limits.proposal_rate=50 limits.named_bytes=131072\n"},
		{"--preset=wan", "1000", "  3. in each node.toml, under [network], set uplink_bits = 950000000", "proposal_rate=50"},
		{"--preset=geo --uplink-mbit=100", "99", "the latency bound needs longer timers", "proposal_rate=17"},
		{"--preset=geo --uplink-mbit=100", "99", `propose = "60ms"`, "limits.proposal_rate=17 limits.named_bytes=48128"},
	} {
		dir := filepath.Join(t.TempDir(), "c")
		must(t, append([]string{"init", "--dir", dir}, strings.Fields(c.from)...)...)
		out := must(t, "config", "check", "--dir", dir, "--uplink-mbit", c.mbit)
		if !strings.Contains(out, c.timers) || !strings.Contains(out, c.change) {
			t.Errorf("%s: want %q and %q:\n%s", c.from, c.timers, c.change, out)
		}
	}
}

func TestCheckWarnsOfLargeProposals(t *testing.T) {
	t.Parallel()
	for size, want := range map[string]bool{"7KiB": false, "9KiB": false, "32KiB": true} {
		dir := filepath.Join(t.TempDir(), "c")
		must(t, "init", "--dir", dir, "--preset=geo", "--uplink-mbit=10")
		file := filepath.Join(dir, "r1", config.ClusterFile)
		text, err := os.ReadFile(file)
		if err == nil {
			text = regexp.MustCompile(`(?m)^named_bytes = .*`).ReplaceAll(text, []byte(`named_bytes = "`+size+`"`))
			err = os.WriteFile(file, text, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		out := must(t, "config", "check", "--dir", filepath.Dir(file))
		if strings.Contains(out, "run prime change limits.named_bytes=8KiB") != want {
			t.Errorf("%s: want a warning: %t\n%s", size, want, out)
		}
	}
}
