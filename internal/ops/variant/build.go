package variant

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/sys/build"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Tree is a source tree that a program can be built from.
type Tree struct {
	Revision Revision
	Go       string // version of the toolchain
	OS, Arch string // what it builds for

	dir     string
	program string
	say     func(string)
}

// Open looks at the source tree in dir, which has the program's package in a folder of that name, and at the machine's
// go command. What it and Build have to say while they work goes to say.
func Open(ctx context.Context, dir, program string, say func(string)) (*Tree, error) {
	t := &Tree{dir: dir, program: program, say: say}
	for _, name := range []string{"go.mod", program} {
		_, err := vfs.Stat(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s is not the Prime source tree: it has no %s; pass the directory that git clone created",
				dir, name)
		}
		if err != nil {
			return nil, err
		}
	}
	out, err := t.run(ctx, "env", "-json", "GOVERSION", "GOOS", "GOARCH")
	if err != nil {
		return nil, err
	}
	var env struct{ GOVERSION, GOOS, GOARCH string }
	if err := json.Unmarshal(out, &env); err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	t.Go, t.OS, t.Arch = env.GOVERSION, env.GOOS, env.GOARCH
	t.Revision = readRevision(ctx, dir)
	return t, ctx.Err()
}

// Build makes the program, laid out as the seed says, or as the linker does it by itself if the seed is 0. Texts are
// values for the program's string variables, by name: main.seed. The same source, seed, texts and toolchain make
// the same bytes.
func (t *Tree) Build(ctx context.Context, out string, seed uint64, texts map[string]string) error {
	out, err := filepath.Abs(out)
	if err != nil {
		return err
	}
	var flags []string
	if seed != 0 {
		flags = layoutFlags(seed, t.OS, t.Arch)
	}
	for _, name := range slices.Sorted(maps.Keys(texts)) { // the program has a hash of the flags in it
		flags = append(flags, "-X="+name+"="+texts[name])
	}
	args := []string{"build", "-v", "-trimpath", "-buildvcs=false", "-ldflags=" + strings.Join(flags, " ")}
	if build.Minimal { // rejuvenation must not replace a minimal binary with a full one
		args = append(args, "-tags="+build.MinimalTag)
	}
	_, err = t.run(ctx, append(args, "-o", out, "./"+filepath.ToSlash(t.program))...)
	return err
}

// run runs the go command in the tree and returns what it prints. Settings of the user that would change the program
// are left out: flags, and a workspace around the tree.
func (t *Tree) run(ctx context.Context, args ...string) ([]byte, error) {
	c := exec.CommandContext(ctx, "go", args...)
	c.Dir = t.dir
	// An empty GOFLAGS would be taken from the user's file of settings.
	c.Env = append(c.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath", "GOWORK=off")
	// It ends its compilers and removes what they have begun.
	c.Cancel = func() error { return c.Process.Signal(os.Interrupt) }
	c.WaitDelay = 10 * time.Second
	var out bytes.Buffer
	progress := progress{say: t.say}
	c.Stdout, c.Stderr = &out, &progress
	err := c.Run()
	switch {
	case err == nil:
		return out.Bytes(), nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, exec.ErrNotFound):
		return nil, errors.New("there is no go command: install Go from https://go.dev/dl, or add its bin directory to PATH")
	}
	said := progress.complaint()
	return nil, fmt.Errorf("go %s in %s failed (%w)%s:\n%s", args[0], t.dir, err, remedy(said), said)
}

// remedy is what helps against the complaints of the go command that say nothing of it.
func remedy(said string) string {
	switch {
	case strings.Contains(said, "requires go >="):
		return ": install a newer Go, or set GOTOOLCHAIN=auto, so that it fetches one"
	case strings.Contains(said, "dial tcp"), strings.Contains(said, "module lookup disabled"):
		return ": missing modules cannot be downloaded here; run go mod vendor on a machine with network access, and copy " +
			"the tree"
	}
	return ""
}
