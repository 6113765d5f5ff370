package variant

import (
	"context"
	"errors"
	"os/exec"
	"strings"

	"github.com/primebft/prime/internal/sys/subprocess"
)

// Revision is what version control knows of a source tree.
type Revision struct {
	Hash     string // empty: unknown
	Modified bool   // the tree differs from it
	Why      string // it is unknown
}

// readRevision asks git. The go command would do so too, but not in a linked work tree, and what it writes into the
// program depends on which tags a clone has.
func readRevision(ctx context.Context, dir string) Revision {
	tracked, err := git(ctx, dir, "ls-files", "go.mod")
	if err != nil {
		return Revision{Why: err.Error()}
	}
	if tracked == "" { // an unpacked archive inside of somebody's repository
		return Revision{Why: "its go.mod is not tracked by git"}
	}
	hash, err := git(ctx, dir, "rev-parse", "--verify", "HEAD")
	if err != nil {
		return Revision{Why: err.Error()}
	}
	changes, err := git(ctx, dir, "status", "--porcelain", "--", ".")
	if err != nil {
		return Revision{Why: err.Error()}
	}
	return Revision{Hash: hash, Modified: changes != ""}
}

// git returns what git prints, or the first line of its complaint.
func git(ctx context.Context, dir string, args ...string) (string, error) {
	out, err := subprocess.Command(ctx, "git", append([]string{"--no-optional-locks", "-C", dir}, args...)...).Output()
	var exit *exec.ExitError
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return "", errors.New("git is not installed")
	case errors.As(err, &exit) && len(exit.Stderr) > 0:
		line, _, _ := strings.Cut(string(exit.Stderr), "\n")
		return "", errors.New("git says: " + line)
	case err != nil:
		return "", err
	}
	return strings.TrimSpace(string(out)), nil
}
