// Package tpmtest starts TPMs in software for tests.
package tpmtest

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// Start starts a new TPM 2.0 in software, which ends with the test, and returns its socket. Without the program
// swtpm the test is skipped.
func Start(tb testing.TB) string {
	tb.Helper()
	if testing.Short() {
		tb.Skip("needs swtpm: make test-all runs it")
	}
	program, err := exec.LookPath("swtpm")
	if err != nil {
		tb.Skip("swtpm is not here: install it to test keys in a TPM")
	}
	dir, err := os.MkdirTemp("", "tpm") // tb.TempDir may be too long for the path of a socket
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { os.RemoveAll(dir) })
	path := filepath.Join(dir, "tpm.sock")
	c := exec.Command(program, "socket", "--tpm2", "--tpmstate", "dir="+dir, "--server",
		"type=unixio,path="+path,
		"--flags", "not-need-init,startup-clear")
	if err := c.Start(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
	})
	for deadline := time.Now().Add(time.Minute); ; {
		conn, err := net.Dial("unix", path)
		if err == nil {
			conn.Close()
			return path
		}
		if time.Now().After(deadline) {
			tb.Fatalf("swtpm does not listen: %v", err)
		}
	}
}
