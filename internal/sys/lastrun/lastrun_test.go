package lastrun_test

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/lastrun"
)

// TestEnds: a folder says how the last run ended, also if that was long, or had characters that move a terminal.
func TestEnds(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, err := lastrun.Read(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("a new folder: %v", err)
	}
	for _, c := range []struct {
		why  error
		says string
	}{
		{errors.New("the disk is full"), "the disk is full"},
		{errors.New("\x1b[2Jwiped\nover two lines"), " [2Jwiped over two lines"},
		{errors.New("\x01" + strings.Repeat("ä\x02", 9000)), "ä ä"},
		{nil, "shut down on request"},
	} {
		k, err := lastrun.Begin(dir, "1.2.3")
		if err != nil {
			t.Fatal(err)
		}
		if r, err := lastrun.Read(dir); err != nil || !r.Ended.IsZero() || !strings.Contains(r.Text(), "killed") {
			t.Errorf("while it runs: %+v, %v", r, err)
		}
		if err := k.End(c.why); err != nil {
			t.Fatal(err)
		}
		r, err := lastrun.Read(dir)
		if err != nil || r.Ended.Before(r.Started) || r.Version != "1.2.3" || (r.Error == "") != (c.why == nil) {
			t.Fatalf("%+v, %v", r, err)
		}
		if text := r.Text(); !strings.Contains(text, c.says) || strings.ContainsAny(text, "\x1b\n\x01\x02") {
			t.Errorf("%q does not say %q, or does more", text, c.says)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, lastrun.File), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := lastrun.Read(dir); err == nil || !strings.Contains(err.Error(), lastrun.File) {
		t.Errorf("a file that is cut short: %v", err)
	}
	slow, err := lastrun.Begin(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := lastrun.Refused(dir, "", errors.New("no address")); err != nil {
		t.Fatal(err)
	}
	if err := slow.End(errors.New("late")); err != nil {
		t.Fatal(err)
	}
	if r, err := lastrun.Read(dir); err != nil || !strings.HasSuffix(r.Text(), ": no address") {
		t.Errorf("a run that ended after the next one began: %q, %v", r.Text(), err)
	}
	var none *lastrun.Keeper
	if err := none.End(nil); err != nil {
		t.Error(err)
	}
}

// TestCrash: what a process printed when it crashed is shown, and what the one before did is still there.
func TestCrash(t *testing.T) {
	if dir := os.Getenv("PRIME_CRASH_IN"); dir != "" {
		crash(t, dir)
	}
	dir := t.TempDir()
	for _, why := range []string{"first", "second"} {
		c := exec.Command(os.Args[0], "-test.run=^TestCrash$")
		c.Env = append(os.Environ(), "PRIME_CRASH_IN="+dir, "PRIME_CRASH_WHY="+why)
		if err := c.Run(); err == nil {
			t.Fatal("it did not crash")
		}
		r, err := lastrun.Read(dir)
		if err != nil || !strings.Contains(r.Text(), "crashed: panic: "+why) {
			t.Errorf("%q, %v", r.Text(), err)
		}
	}
	if b, err := os.ReadFile(filepath.Join(dir, "crash.former.txt")); err != nil || !strings.Contains(string(b), "first") {
		t.Errorf("the crash before: %q, %v", b, err)
	}
}

func crash(t *testing.T, dir string) {
	f, err := lastrun.OpenCrashFile(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := debug.SetCrashOutput(f, debug.CrashOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := lastrun.Begin(dir, ""); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { panic(os.Getenv("PRIME_CRASH_WHY")) }() // as no test catches it
	<-done
}
