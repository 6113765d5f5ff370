package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

func TestRecoverReportsCancelledMove(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	next := filepath.Join(dir, "r1", config.NextKeyFile)
	if err := os.Rename(filepath.Join(dir, "r2", config.KeyFile), next); err != nil {
		t.Fatal(err)
	}
	for _, warns := range []bool{true, false} {
		r := command("recover", "--dir", filepath.Dir(next))
		if r.code != exitDone || strings.Contains(r.err, "cancelled a pending move") != warns {
			t.Errorf("exit code %d, want a warning: %v; output: %s", r.code, warns, r.err)
		}
	}
	if _, err := os.Stat(next + ".unused-1"); err != nil {
		t.Error(err)
	}
}
