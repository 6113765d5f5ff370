package manage_test

import (
	"bytes"
	"crypto/ed25519"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// Two changes of operators have the same configuration digest. Only the one that took effect counts as submitted.
func TestSubmitOfAnOvertakenOperatorChange(t *testing.T) {
	vtime.Test(t, testSubmitOfAnOvertakenOperatorChange)
}

func testSubmitOfAnOvertakenOperatorChange(t *testing.T) {
	anna, ben := newKey(), newKey()
	l, _ := running(t, 0, 1, anna, ben)
	ctx, c := t.Context(), manage.Cluster{Dir: l.Dir}
	remove := manage.Change{RemoveOperators: []ed25519.PublicKey{ben.Public().(ed25519.PublicKey)},
		Out: filepath.Join(t.TempDir(), "remove.json")}
	add := manage.Change{AddOperators: []ed25519.PublicKey{newKey().Public().(ed25519.PublicKey)},
		Out: filepath.Join(t.TempDir(), "add.json")}
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, remove, anna))
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, add, anna))
	for range 2 {
		ends(t, manage.OutcomeRunning, 2)(c.Submit(ctx, add.Out))
	}
	fails(t, manage.ErrInvalid, manage.ErrConflict)(c.Submit(ctx, remove.Out))
}

// meanwhile returns a Cluster that runs a function while it waits for a confirmation.
func meanwhile(dir string, do func()) manage.Cluster {
	return manage.Cluster{Dir: dir, Confirm: func(string, manage.Plan) error { do(); return nil }}
}

// A call does not overwrite a signature, a change or a configuration that was written during its confirmation.
func TestFilesThatChangeDuringACall(t *testing.T) { vtime.Test(t, testFilesThatChangeDuringACall) }

func testFilesThatChangeDuringACall(t *testing.T) {
	anna, ben, cleo := newKey(), newKey(), newKey()
	l, _ := running(t, 0, 3, anna, ben, cleo)
	ctx, c, file := t.Context(), manage.Cluster{Dir: l.Dir}, filepath.Join(t.TempDir(), "change.json")
	first, second := setting("limits.sessions=20000"), setting("limits.sessions=30000")
	first.Out, second.Out = file, file+".second"
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, first, anna))
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, second, anna))
	fails(t, manage.ErrInvalid)(c.Sign(ctx, file, ben)) // without Confirm
	c.Confirm = accept
	other := must(os.ReadFile(second.Out))
	fails(t, manage.ErrConflict)(meanwhile(l.Dir, func() { must(0, os.Rename(second.Out, file)) }).Sign(ctx, file, ben))
	if !bytes.Equal(must(os.ReadFile(file)), other) {
		t.Fatal("the other change was overwritten")
	}
	ends(t, manage.OutcomeSigned, 2)(meanwhile(l.Dir, func() {
		ends(t, manage.OutcomeSigned, 2)(c.Sign(ctx, file, cleo))
	}).Sign(ctx, file, ben))

	saved := filepath.Join(l.Dir, config.ClusterFile)
	restored, warnings := must(config.LoadCluster(saved)), ""
	restored.ID[0]++
	c = meanwhile(l.Dir, func() { must(0, os.WriteFile(saved, restored.Encode(), 0o600)) })
	c.Progress = func(p manage.Progress) {
		if p.Step == manage.StepWarning {
			warnings += p.Text
		}
	}
	ends(t, manage.OutcomeRunning, 2)(c.Submit(ctx, file)) // which needs all three signatures
	if !bytes.Equal(must(os.ReadFile(saved)), restored.Encode()) || !strings.Contains(warnings, "another cluster") {
		t.Errorf("another cluster's configuration was overwritten; warnings: %q", warnings)
	}
}

// Two operators who authorize a restore at the same time keep each other's signatures.
func TestConcurrentAuthorizationsOfARestore(t *testing.T) {
	vtime.Test(t, testConcurrentAuthorizationsOfARestore)
}

func testConcurrentAuthorizationsOfARestore(t *testing.T) {
	anna, ben := newKey(), newKey()
	old, _ := running(t, 0, 1, anna)
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "backup")
	must(manage.Cluster{Dir: old.Dir}.Backup(ctx, file, manage.BackupOptions{}))
	fresh, options := newCluster(t, 0, 2, anna, ben), manage.RestoreOptions{Signed: file + ".json", Trust: old.Dir}
	r, err := meanwhile(fresh.Dir, func() {
		must(manage.Cluster{Dir: fresh.Dir}.Restore(ctx, file, options, anna))
	}).Restore(ctx, file, options, ben)
	if err != nil || r.Outcome != manage.OutcomeRestored {
		t.Errorf("%+v, %v", r, err)
	}
}

// A replica that fails after the operators have signed does not block the file.
func TestSubmitWithout(t *testing.T) { vtime.Test(t, testSubmitWithout) }

func testSubmitWithout(t *testing.T) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	ctx, c, change := t.Context(), manage.Cluster{Dir: l.Dir}, setting("limits.sessions=20000")
	change.Out = filepath.Join(t.TempDir(), "change.json")
	ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, change, key))
	replicas[3].CloseNow()
	fails(t, manage.ErrUnavailable)(c.Submit(ctx, change.Out))
	fails(t, manage.ErrUnavailable)(c.SubmitWithout(ctx, change.Out, 3, 4))
	fails(t, manage.ErrInvalid)(c.SubmitWithout(ctx, change.Out, 4, 5))
	r := ends(t, manage.OutcomeRunning, 2)(c.SubmitWithout(ctx, change.Out, 4, 4))
	if !strings.Contains(r.Text, "without the votes of: r4\n") {
		t.Error(r.Text)
	}
	wantState(t, start(t, l, 4), "b", "ab")
}
