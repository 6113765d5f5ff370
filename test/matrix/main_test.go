// Package matrix tests which settings of a replica work together. Real processes cover every pair of storage mode,
// transport, kind of application and client port, through a restart, a reconfiguration and a key rotation.
// docs/internals/combinations.md is generated from the same table.
package matrix

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// patience limits the wait for something that must happen.
const patience = 3 * time.Minute

// overlayVariable names a file for go build -overlay, with which the programs are built: see TestPlantedBugs.
const overlayVariable = "PRIME_MATRIX_OVERLAY"

// root is the module's directory.
var root = filepath.Join("..", "..")

// binaries is the directory of the built programs.
var binaries string

func TestMain(m *testing.M) {
	var err error
	if binaries, err = os.MkdirTemp("", "prime-matrix-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(binaries)
	m.Run()
}

// build builds prime and member, when the first test needs them.
var build = sync.OnceValue(func() error {
	c := exec.Command("go", "build", "-overlay="+os.Getenv(overlayVariable), "-o", binaries+string(filepath.Separator),
		"./cmd/prime", "./test/matrix/member")
	c.Dir, c.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if text, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", c, err, text)
	}
	return nil
})

// program is the path of a built program.
func program(t *testing.T, name string) string {
	t.Helper()
	if err := build(); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(binaries, name)
}

// within is a context for something that must happen.
func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// tryPrime runs a command of prime to its end. The error includes the command's output.
func tryPrime(t *testing.T, args ...string) error {
	t.Helper()
	path := program(t, "prime")
	if text, err := exec.CommandContext(within(t), path, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("prime %s: %w\n%s", args[0], err, text)
	}
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually polls until check returns nil.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	ctx, poll := within(t), time.NewTicker(20*time.Millisecond)
	defer poll.Stop()
	for err := check(); err != nil; err = check() {
		select {
		case <-poll.C:
		case <-ctx.Done():
			t.Fatalf("timed out: %v", err)
		}
	}
}
