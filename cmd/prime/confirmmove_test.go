package main

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/ports"
)

// markStarted leaves in dir the start marker of a replica that has run there.
func markStarted(t *testing.T, dir string) {
	t.Helper()
	cfg, err := config.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	d, err := datadir.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.Admit(cfg, 1), d.Close()); err != nil {
		t.Fatal(err)
	}
}

// copyMarker replaces the start marker with a copy, and reports whether the file system shows that. Birth times are
// coarse, so it may take several copies.
func copyMarker(t *testing.T, dir string) bool {
	t.Helper()
	file := filepath.Join(dir, dirlock.MarkerFile)
	for range 1000 {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := fsutil.Replace(file, text); err != nil {
			t.Fatal(err)
		}
		d, err := datadir.Read(dir)
		if err != nil {
			t.Fatal(err)
		}
		if d.Copied() {
			return true
		}
	}
	return false
}

func TestConfirmMove(t *testing.T) {
	t.Parallel()
	dir := newStoppedReplica(t)
	markStarted(t, dir)
	wantResult(t, command("confirm-move", "--dir", dir), exitFailed, "not known to be a copy")
	if exists(dir, datadir.MovedFile) {
		t.Fatal("the original has a confirmation")
	}
	if !copyMarker(t, dir) {
		t.Skip("the file system reports no birth times")
	}
	must(t, "confirm-move", "--dir", dir)
	if !exists(dir, datadir.MovedFile) {
		t.Error("the copy has no confirmation")
	}
}

// TestFirstStartOfTheOnlyReplica: a replica without peers exits instead of waiting, so it is confirmed while stopped.
func TestFirstStartOfTheOnlyReplica(t *testing.T) {
	t.Parallel()
	base, err := ports.Reserve(2)
	if err != nil {
		t.Fatal(err)
	}
	cluster, dir := filepath.Join(t.TempDir(), "c"), t.TempDir()
	mustWithoutTolerance(t, "init", "--dir", cluster, "--f", "0", "--base-port", strconv.Itoa(base))
	cfg := config.Config{Dir: dir}
	wantResult(t, command("first-start", "--dir", dir), exitFailed, "start it with")
	wantResult(t, command("run", "--dir", dir, "--settings", filepath.Join(cluster, "r1"), "--admin", "off"),
		exitFailed, "prime first-start --dir")
	if must(t, "first-start", "--dir", dir); !cfg.New() {
		t.Fatal("the directory is not new after the confirmation")
	}
	markStarted(t, dir)
	if r := command("first-start", "--dir", dir); r.code != exitFailed || cfg.New() {
		t.Errorf("a replica that has run was confirmed: %+v", r)
	}

	withPeers := config.Config{Dir: newStoppedReplica(t)}
	if err := withPeers.Begun(); err != nil {
		t.Fatal(err)
	}
	if r := command("first-start", "--dir", withPeers.Dir); r.code != exitFailed || withPeers.New() {
		t.Errorf("a stopped replica with peers was confirmed: %+v", r)
	}
}
