package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestUnsafeSettingIsReported: config check reports the value, and config show prints the one in use.
func TestUnsafeSettingIsReported(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	replica := filepath.Join(dir, "r4")
	file := filepath.Join(replica, "node.toml")
	if err := os.WriteFile(file, []byte("id = 4\n[suspect]\nping = \"0s\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := command("config", "check", "--dir", replica)
	want := "prime: " + file + `:3: suspect.ping: "0s" is unsafe, and the replica uses "100ms": `
	if r.code != exitUsage || !strings.HasPrefix(r.err, want) {
		t.Errorf("exit %d: %swant %s", r.code, r.err, want)
	}
	r = command("config", "check", "--dir", dir, "--json")
	faults := decode[[]map[string]any](t, r.out)
	if r.code != exitUsage || len(faults) != 1 || faults[0]["field"] != "suspect.ping" || faults[0]["line"] != 3.0 {
		t.Errorf("%+v", r)
	}
	shown := decode[struct{ Node map[string]any }](t, must(t, "config", "show", "--dir", replica, "--json"))
	if got := shown.Node["suspect.ping"]; got != "100ms" {
		t.Errorf("config show has suspect.ping = %v", got)
	}
}
