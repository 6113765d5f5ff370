package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/proto/group"
)

// schedulerTurn starts a scheduler, and returns the operators.toml that its script finds.
func schedulerTurn(t *testing.T, c *changeable) (operators []byte, err error) {
	t.Helper()
	f, err := rejuvenate.LoadFleet(c.dir)
	if err != nil {
		t.Fatal(err)
	}
	f.Warn = func(string) {}
	f.Script = func(context.Context, rejuvenate.Replica) error {
		saved, err := config.LoadCluster(filepath.Join(c.dir, rejuvenate.Folder, config.ClusterFile))
		if err != nil || saved.Digest() != c.seats[0].runs.Digest() {
			t.Errorf("the script runs without the current cluster.toml: %v", err)
		}
		operators, _ = os.ReadFile(filepath.Join(c.dir, rejuvenate.Folder, reconfig.OperatorsFile))
		return nil
	}
	m, err := f.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	now, err := f.Look(t.Context())
	if err == nil {
		err = f.Clean(t.Context(), now.Replicas[0])
	}
	return operators, err
}

func TestSchedulerSavesOnlyProvenOperators(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	file, first := c.path(reconfig.OperatorsFile), c.seats[0].operators.Encode()
	expect := func(when string, setup error, want []byte) {
		t.Helper()
		got, err := schedulerTurn(t, c)
		if setup != nil || !bytes.Equal(got, want) || err != nil {
			t.Fatalf("%s: the script finds %q, want %q: %v", when, got, want, errors.Join(setup, err))
		}
	}
	expect("no file", os.Remove(file), nil)
	expect("listed", os.WriteFile(file, first, 0o600), first)
	c.install(1, "mallory")
	other := c.seats[0].operators.Encode()
	expect("unproven", os.WriteFile(file, first, 0o600), nil)
	expect("unproven, without a file", os.Remove(file), nil)
	expect("listed later", os.WriteFile(file, other, 0o600), other)
}

func TestSchedulerRunsNoScriptWithoutSaving(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	if err := os.MkdirAll(filepath.Join(c.dir, rejuvenate.Folder, reconfig.OperatorsFile, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := schedulerTurn(t, c); err == nil {
		t.Error("the turn succeeded although operators.toml cannot be written")
	}
}

// A misled command has saved a false cluster with a later epoch in the scheduler's --dir.
func TestSchedulerRefusesContradictingFile(t *testing.T) {
	t.Parallel()
	c, forged := serveChangeable(t, group.MustNew(1, 0)), serveChangeable(t, group.MustNew(1, 0))
	for _, s := range forged.seats {
		s.runs.Epoch, s.operators = 100, c.seats[0].operators
	}
	_, err := schedulerTurn(t, c)
	if err := errors.Join(err, os.WriteFile(c.path(config.ClusterFile), forged.now().Encode(), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := schedulerTurn(t, c); err == nil || !strings.Contains(err.Error(), "(epochs 100 and 1)") {
		t.Errorf("want a refusal, got %v", err)
	}
}

// The digest does not cover the addresses, which select the machine that the script rebuilds.
func TestSchedulerKeepsSavedAddresses(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	_, err := schedulerTurn(t, c)
	forged := serveChangeable(t, group.MustNew(1, 0))
	forged.away(1, 2, 3, 4)
	if err := errors.Join(err, os.WriteFile(c.path(config.ClusterFile), forged.now().Encode(), 0o600)); err != nil {
		t.Fatal(err)
	}
	r := command("rejuvenate", "--dir", c.dir, "--dry-run")
	if r.code != exitDone || !strings.Contains(r.err, "are ignored") {
		t.Errorf("exit %d\n%s", r.code, r.err)
	}
}
