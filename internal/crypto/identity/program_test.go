package identity

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// The helper's child holds a pipe open, so the pipe ends only when the child has.
func TestHelperLeavesNoProcess(t *testing.T) {
	for ending, want := range map[string]error{"wait": ErrSilent, "exit 1": nil} {
		dir := t.TempDir()
		pipe := filepath.Join(dir, "pipe")
		script := "#!/bin/sh\nexec 3>\"${2#*:}\"\nsleep 300 >/dev/null 2>&1 &\necho >&3\n" + ending + "\n"
		err := errors.Join(syscall.Mkfifo(pipe, 0o600), os.WriteFile(filepath.Join(dir, "prime-hung"), []byte(script), 0o700))
		if err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", dir+string(filepath.ListSeparator)+os.Getenv("PATH"))
		ctx, expire := context.WithCancel(t.Context())
		defer expire()
		failed := make(chan error, 1)
		go func() {
			_, err := sign(ctx, "hung:"+pipe, nil)
			failed <- err
		}()
		child, err := os.Open(pipe)
		if err == nil {
			defer child.Close()
			_, err = child.Read(make([]byte, 1))
		}
		if err != nil {
			t.Fatal(err)
		}
		if want != nil {
			expire()
		}
		if err := <-failed; err == nil || errors.Is(err, ErrSilent) != (want != nil) {
			t.Errorf("%s: %v", ending, err)
		}
		_ = child.SetReadDeadline(time.Now().Add(time.Minute)) // not every system has one for pipes
		if _, err := io.ReadAll(child); err != nil {
			t.Errorf("%s: the child still runs: %v", ending, err)
		}
	}
}
