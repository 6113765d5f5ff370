package running

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/running/invocation"
)

// A service survives SIGHUP, and then logs to a new file in place of the one that was rotated.
func TestSighupDoesNotEndTheService(t *testing.T) {
	const variable = "PRIME_TEST_ROTATED_LOG"
	if path := os.Getenv(variable); path != "" {
		on := invocation.New(t.Context(), nil, os.Stdout, os.Stderr)
		if err := Unattended(on, func(*invocation.Invocation, func() []prime.Trouble) error {
			err := errors.Join(os.Rename(path, path+".1"), syscall.Kill(os.Getpid(), syscall.SIGHUP))
			transporttest.Eventually(t, "a line in the new file", func() bool {
				text, _ := os.ReadFile(path)
				return strings.Contains(string(text), "SIGHUP")
			})
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return
	}
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env, child.Stderr = append(os.Environ(), variable+"="+log.Name()), log
	if out, err := child.Output(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
