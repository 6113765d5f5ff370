package main

import (
	"archive/zip"
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// source is this program's source. Built with another revision of Prime, it generates the same loads there.
//
//go:embed *.go
var source embed.FS

// atRevision returns the name of one of Prime's engines as built from a commit, such as prime-secure@8da2d641.
func atRevision(engine, commit string) string { return engine + "@" + commit }

// splitRevision is the inverse of atRevision. The commit is empty for an engine of this tree.
func splitRevision(name string) (engine, commit string) {
	engine, commit, _ = strings.Cut(name, "@")
	return engine, commit
}

// output runs a command in dir, and returns its standard output.
func output(ctx context.Context, dir string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}

// resolveRevisions returns the commit of each git revision, so that stored results do not depend on a branch.
func resolveRevisions(ctx context.Context, revisions []string) (commits []string, err error) {
	for _, revision := range revisions {
		out, err := output(ctx, "", "git", "rev-parse", "--short=8", "--verify", "--end-of-options",
			revision+"^{commit}")
		if err != nil {
			return nil, fmt.Errorf("--revision %s: %w; run this command in a clone that has the commit", revision, err)
		}
		commits = append(commits, string(bytes.TrimSpace(out)))
	}
	return commits, nil
}

// buildRevision builds the prime command of a commit, and this program with that commit's replica and client. It
// returns their directory, which is below bin/ so that the go command can skip programs that are up to date.
func buildRevision(ctx context.Context, commit string) (string, error) {
	out, err := output(ctx, "", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return "", err
	}
	root := string(bytes.TrimSpace(out))
	tree, err := os.MkdirTemp("", "peers-source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tree)
	if err := unpackRevision(ctx, root, commit, tree); err != nil {
		return "", err
	}
	bin := filepath.Join(root, "bin", "revisions", commit)
	for _, dir := range []string{"cmd/prime", "test/peers"} {
		_, err := output(ctx, filepath.Join(tree, dir), "go", "build", "-trimpath", "-buildvcs=false",
			"-o", bin+string(filepath.Separator))
		if err != nil {
			return "", err
		}
	}
	return bin, nil
}

// unpackRevision writes the files of a commit into tree, with this program's source in place of the commit's own.
func unpackRevision(ctx context.Context, root, commit, tree string) error {
	archive, err := output(ctx, root, "git", "archive", "--format=zip", "-0", commit, ":!test/peers/*.go")
	if err != nil {
		return err
	}
	files, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		return err
	}
	return errors.Join(os.CopyFS(tree, files), os.CopyFS(filepath.Join(tree, "test", "peers"), source))
}
