package manage_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// Operators sign either file of a forced reconfiguration. Only the private one has the key, and can be submitted.
func TestForcedChangeFiles(t *testing.T) { vtime.Test(t, testForcedChangeFiles) }

func testForcedChangeFiles(t *testing.T) {
	anna, ben, cleo := newKey(), newKey(), newKey()
	l, replicas := running(t, 1, 3, anna, ben, cleo)
	for _, lost := range replicas[1:] {
		lost.CloseNow()
	}
	ctx, c, dir := t.Context(), manage.Cluster{Dir: l.Dir, Confirm: accept}, t.TempDir()
	file, public := filepath.Join(dir, "change.json"), filepath.Join(dir, "change.public.json")
	change := shrinking(file)
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, change, anna))
	fails(t, manage.ErrInvalid)(c.Reconfigure(ctx, change, anna))
	must(0, os.Remove(file)) // abandons the change, and frees both names
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, change, anna))
	ends(t, manage.OutcomeSigned, 2)(c.Sign(ctx, file, ben))
	ends(t, manage.OutcomeSigned, 2)(c.Sign(ctx, public, cleo))
	if mode := must(os.Stat(file)).Mode().Perm(); mode != 0o600 {
		t.Errorf("the file with the key has mode %o", mode)
	}
	if bytes.Contains(must(os.ReadFile(public)), []byte("submission_key")) {
		t.Error("the public copy has the key")
	}
	fails(t, manage.ErrInvalid)(c.Submit(ctx, public))
	ends(t, manage.OutcomeRunning, 2)(c.Submit(ctx, file))
	ends(t, manage.OutcomeRunning, 3)(c.Reconfigure(ctx, setting("limits.sessions=20000"), anna, ben, cleo))
	ends(t, manage.OutcomeRunning, 2)(c.Submit(ctx, file))
}

// The key is lost after the only survivor has accepted the change. A second forced reconfiguration, from its
// configuration, brings in the absent replica. It names the same checkpoint, which is still one of four replicas.
func TestForcedChangeWithLostKey(t *testing.T) { vtime.Test(t, testForcedChangeWithLostKey) }

func testForcedChangeWithLostKey(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	for _, absent := range replicas[1:] {
		absent.CloseNow()
	}
	change := shrinking("", 2, 3)
	_, next := forceAtFirst(t, l, change, key)
	wait.Until(t, "r1 has loaded its state", func() bool { return replicas[0].Status().Executed > 0 })
	must(0, os.WriteFile(filepath.Join(l.Dir, config.ClusterFile), next.Encode(), 0o600))
	ends(t, manage.OutcomeRunning, 3)(manage.Cluster{Dir: l.Dir, Confirm: accept}.Reconfigure(t.Context(), change, key))
	returned := start(t, l, 2)
	wait.Until(t, "r2 is in epoch 3", func() bool { return returned.Status().Epoch == 3 })
	wantState(t, returned, "b", "ab")
}
