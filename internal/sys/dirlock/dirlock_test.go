package dirlock

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// TestReplicaDirectory: only a replica can lock a directory with a start marker.
func TestReplicaDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, MarkerFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(dir); !errors.Is(err, ErrUsed) {
		t.Errorf("got %v, want ErrUsed", err)
	}
	f, err := LockReplica(dir)
	if err != nil {
		t.Fatal(err)
	}
	f.Release()
}

// TestInUseHere: two replicas of one process cannot share a folder, and a start that never signed leaves it usable.
func TestInUseHere(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	_, err = Lock(dir)
	if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), "process "+strconv.Itoa(os.Getpid())) {
		t.Fatalf("%v, want ErrInUse with the process", err)
	}
	if err := f.Release(); err != nil {
		t.Fatal(err)
	}
	again, err := Lock(dir)
	if err != nil {
		t.Fatalf("after a start that signed nothing: %v", err)
	}
	again.Release()
}

// TestInUseElsewhere: a process holds the folder until it ends, even if it is killed.
func TestInUseElsewhere(t *testing.T) {
	if dir := os.Getenv("PRIME_MARKER_HOLD"); dir != "" {
		holdUntilKilled(dir)
	}
	dir := t.TempDir()
	child := exec.Command(os.Args[0], "-test.run=^TestInUseElsewhere$")
	child.Env = append(os.Environ(), "PRIME_MARKER_HOLD="+dir)
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	in, err := child.StdinPipe() // ends with this process, and so does the child
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 1)
	if _, err := out.Read(b); err != nil || b[0] != '!' {
		t.Fatalf("child said %q, %v", b, err)
	}
	_, err = Lock(dir)
	if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), "process "+strconv.Itoa(child.Process.Pid)) {
		t.Errorf("%v, want ErrInUse with process %d", err, child.Process.Pid)
	}
	child.Process.Kill()
	child.Wait()
	f, err := Lock(dir)
	if err != nil {
		t.Fatalf("after the holder was killed: %v", err)
	}
	f.Release()
}

// holdUntilKilled is the child of TestInUseElsewhere.
func holdUntilKilled(dir string) {
	if _, err := Lock(dir); err != nil {
		os.Exit(1)
	}
	os.Stdout.WriteString("!")
	os.Stdin.Read(make([]byte, 1))
	os.Exit(0)
}

// TestNoFolder: the error names the folder.
func TestNoFolder(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "nowhere")
	if _, err := Lock(dir); err == nil || !strings.Contains(err.Error(), dir) {
		t.Errorf("%v, want an error that names %s", err, dir)
	}
}

// TestReleaseDuringFork: a child process that still has a copy of the descriptor does not keep the directory locked.
func TestReleaseDuringFork(t *testing.T) {
	dir := t.TempDir()
	f, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := syscall.Dup(int(f.lock.(*os.File).Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited)
	if err := errors.Join(f.Release(), Aside(dir, func() error { return nil })); err != nil {
		t.Fatal(err)
	}
}
