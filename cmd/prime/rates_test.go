package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestInitPrintsTheThroughput(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"--preset lan":                "80,000 updates/s",
		"--preset lan --f 2":          "40,000 updates/s",
		"--preset wan":                "971 updates/s",
		"--preset wan --auth replica": "1,142 updates/s",
	} {
		out := must(t, append([]string{"init", "--dir", filepath.Join(t.TempDir(), "c")}, strings.Fields(flags)...)...)
		if !strings.Contains(out, want) {
			t.Errorf("%s: want %q in:\n%s", flags, want, out)
		}
	}
}

func TestChangeOfRulesPrintsTheThroughput(t *testing.T) {
	t.Parallel()
	r := serveFirstRules(t).change("--dry-run", "rules=7", "limits.named_bytes=8KiB")
	if r.code != 0 || !strings.Contains(r.out, "406KiB") || !strings.Contains(r.err, "1,142 updates/s") {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
}

func TestChangeOfRulesWarnsOfOldBinaries(t *testing.T) {
	t.Parallel()
	c := serveFirstRules(t)
	for setting, want := range map[string]bool{"rules=8": true, "limits.sessions=20000": false} {
		if r := c.change("--dry-run", setting); r.code != 0 || strings.Contains(r.err, "cannot be undone") != want {
			t.Errorf("%s: exit %d\n%s", setting, r.code, r.err)
		}
	}
}

// The preset of prime join may differ between machines, so it does not select the cluster's limits.
func TestJoinSelectsTheRates(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	var files []string
	for _, id := range []string{"1", "2", "3", "4"} {
		out := must(t, "keygen", "--dir", filepath.Join(root, id), "--id", id, "--host", "192.0.2."+id, "--json")
		files = append(files, decode[map[string]any](t, out)["public_file"].(string))
	}
	r := command(append([]string{"join", "--dir", filepath.Join(root, "1"), "--preset", "wan"}, files...)...)
	if !strings.Contains(r.out, "80,000 updates/s") || !strings.Contains(r.err, "--preset geo") {
		t.Errorf("--preset wan: exit %d\n%s%s", r.code, r.out, r.err)
	}
	out := must(t, append([]string{"join", "--dir", filepath.Join(root, "2"), "--limits", "wan"}, files...)...)
	if !strings.Contains(out, "971 updates/s") {
		t.Errorf("--limits wan:\n%s", out)
	}
}
