package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

// TestManualHasThePublishedLoads compares each row of the manual's table with prime config check.
//
//make:test-slow
func TestManualHasThePublishedLoads(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	page, err := os.ReadFile("../../docs/operate/capacity.md")
	if err != nil {
		t.Fatal(err)
	}
	load := regexp.MustCompile(`uplinks of (\d+) Mbit/s: (.+/s), or ([\d,]+) updates`)
	for _, links := range []string{"lan", "lan --uplink-mbit 1000", "wan", "geo --uplink-mbit 10",
		"geo --uplink-mbit 100", "geo --uplink-mbit 1000"} {
		for n, size := range map[int]string{4: "--f=1", 6: "--k=1", 7: "--f=2"} {
			check := func(auth string) []string {
				dir, flags := filepath.Join(t.TempDir(), "c"), strings.Fields(links)
				must(t, append([]string{"init", "--dir", dir, size, "--auth=" + auth, "--preset"}, flags...)...)
				return load.FindStringSubmatch(must(t, append([]string{"config", "check", "--dir", dir}, flags[1:]...)...))
			}
			row := fmt.Sprintf("| `%s` | %d | %s | %s |", links, n, strings.Join(check("client")[1:], " | "),
				check("replica")[3])
			if !strings.Contains(string(page), row) {
				t.Errorf("the manual lacks the row\n%s", row)
			}
		}
	}
}

// TestCheckGivesTheRatesOfInit checks that the remedy for a slow uplink leads to the limits of a new cluster.
func TestCheckGivesTheRatesOfInit(t *testing.T) {
	t.Parallel()
	create := func(flags ...string) (string, config.Cluster) {
		dir := filepath.Join(t.TempDir(), "c")
		must(t, append([]string{"init", "--dir", dir}, flags...)...)
		c, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
		if err != nil {
			t.Fatal(err)
		}
		return dir, c
	}
	dir, usual := create()
	_, fitted := create("--uplink-mbit=100")
	r := command("config", "check", "--dir", dir, "--uplink-mbit=100", "--json")
	problems := decode[[]config.Problem](t, r.out)
	if r.code != 2 || len(problems) != 1 {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	changed, err := usual.Edit(config.Edits{Settings: strings.Fields(problems[0].Remedy)[3:]})
	if err != nil || changed.Limits != fitted.Limits {
		t.Errorf("%s gives %+v, want %+v; error %v", problems[0].Remedy, changed.Limits, fitted.Limits, err)
	}
}

func TestInvalidUplink(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"init --uplink-mbit=0", "init --uplink-mbit=1000000000", "config check --uplink-mbit=8",
		"init --uplink-mbit=99", "join --uplink-mbit=100 --running=cluster.toml"} {
		r := command(append(strings.Fields(line), "--dir", filepath.Join(t.TempDir(), "c"))...)
		if r.code != 2 || !strings.Contains(r.err, "--uplink-mbit: ") {
			t.Errorf("%s: exit %d: %s", line, r.code, r.err)
		}
	}
}
