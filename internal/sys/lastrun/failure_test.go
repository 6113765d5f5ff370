package lastrun_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sys/lastrun"
)

func begin(t *testing.T, dir string) *lastrun.Keeper {
	t.Helper()
	k, err := lastrun.Begin(dir, "1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestFailureIsBoundedAndInherited(t *testing.T) {
	t.Parallel()
	dir, long := t.TempDir(), strings.Repeat("<", 9000)
	k := begin(t, dir)
	k.Fail(lastrun.Failure{Cause: long, Epoch: 2, Ordinal: 7, Probation: time.Hour})
	if err := errors.Join(k.End(errors.New(long)), lastrun.Refused(dir, "1.2.3", errors.New(long))); err != nil {
		t.Fatal(err)
	}
	k = begin(t, dir)
	if f := k.Failure(); f == nil || f.Ordinal != 7 || f.Cause == "" || f.Probation != lastrun.MaxProbation {
		t.Fatalf("the next run inherits %+v", f)
	}
	if err := errors.Join(k.Recovered(), k.End(nil)); err != nil {
		t.Fatal(err)
	}
	k = begin(t, dir)
	defer k.End(nil)
	if f := k.Failure(); f != nil {
		t.Errorf("a run after the recovery inherits %+v", f)
	}
}

// The cause appears on the admin endpoint, so it must not quote the panic.
func TestCrashIsInherited(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	defer begin(t, dir).End(nil)
	if err := os.WriteFile(filepath.Join(dir, lastrun.CrashFile), []byte("panic: a payload\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	k := begin(t, dir)
	defer k.End(nil)
	if f := k.Failure(); f == nil || !strings.Contains(f.Cause, "crashed") || strings.Contains(f.Cause, "payload") {
		t.Errorf("the next run inherits %+v", f)
	}
}

// Release 1.10.0 writes this file, and later releases must read it.
func TestStoredFailure(t *testing.T) {
	t.Parallel()
	const stored = `{"version":"1.10.0","started":"2027-01-01T00:00:00Z","ended":"2027-01-01T00:01:00Z","error":"e",` +
		`"failure":{"cause":"c","epoch":2,"ordinal":7,"probation_ns":3000000000}}`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "last-run.json"), []byte(stored), 0o600); err != nil {
		t.Fatal(err)
	}
	k := begin(t, dir)
	defer k.End(nil)
	want := lastrun.Failure{Cause: "c", Epoch: 2, Ordinal: 7, Probation: 3 * time.Second}
	if f := k.Failure(); f == nil || *f != want {
		t.Errorf("the next run inherits %+v, want %+v", f, want)
	}
}
