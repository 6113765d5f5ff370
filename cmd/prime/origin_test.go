package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/bench"
)

func TestBenchOrigin(t *testing.T) {
	for _, flags := range []string{"--origin=-1", "--origin=2 --overload", "--origin=2 --attack=mute"} {
		if r := command(strings.Fields("bench " + flags)...); r.code != exitUsage || !strings.Contains(r.err, "--origin") {
			t.Errorf("%s: exit code %d, %s", flags, r.code, r.err)
		}
	}
	if testing.Short() {
		return
	}
	t.Setenv("TMPDIR", t.TempDir())
	if r := command("bench", "--origin=5", "--storage=ephemeral"); r.code == 0 || !strings.Contains(r.err, "r5") {
		t.Errorf("a replica that does not exist: exit code %d, %s", r.code, r.err)
	}
	r := command("bench", "--origin=2", "--rate=50", "--storage=ephemeral", "--duration=200ms", "--json")
	var report bench.Report
	if err := json.Unmarshal([]byte(r.out), &report); err != nil || r.code != 0 || report.Origin != 2 {
		t.Errorf("exit code %d, %v: %s%s", r.code, err, r.out, r.err)
	}
}
