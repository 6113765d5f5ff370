package service_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// Module sqlite tests follow and unpack with running clusters.

// named is a database with a name, which fails the process if it is cleared although it is not the program's own.
type named struct {
	database
	name string
}

func (n *named) String() string { return n.name }

func (*named) RestoreAtomically() { fmt.Fprintln(os.Stderr, "restores are atomic") }

func (n *named) Clear() error {
	if n.name != "own" {
		os.Exit(9)
	}
	return nil
}

// openKind opens an application for the commands follow and unpack.
func openKind(kind string, cfg prime.Config) (app.Application, error) {
	db := &named{name: kind}
	switch kind {
	case "memory":
		return app.Func(func(app.Record) []byte { return nil }), nil
	case "needs-id":
		_ = cfg.Cluster.Replicas[cfg.Node.ID-1]
	case "elsewhere":
		return app.Durable(db), nil
	case "used":
		db.position = []byte("of a replica")
	}
	return app.Durable(db), os.WriteFile(filepath.Join(cfg.Dir, "state.db"), nil, 0o600)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listTree(t *testing.T, root string) (paths []string) {
	must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	}))
	return paths
}

// prepareCommands changes to a directory that has the cluster c, and returns the arguments of both commands.
func prepareCommands(t *testing.T) (follow, unpack []string) {
	replica, _ := create(t)
	t.Chdir(filepath.Dir(filepath.Dir(replica)))
	_, err := client.CreateKey("reader.key")
	must(t, err)
	var empty bytes.Buffer
	must(t, gzip.NewWriter(&empty).Close())
	must(t, os.WriteFile("saved.gz", empty.Bytes(), 0o600))
	return []string{"follow", "-cluster", filepath.Join("c", config.ClusterFile), "-key", "reader.key", "-once",
		"-timeout", "1ms", "-kind", "own"}, []string{"unpack", "-trust", "none", "saved.gz", "-kind", "own"}
}

func expect(t *testing.T, status int, says string, args ...string) {
	t.Helper()
	if r := proctest.Run(t, command(args...)); r.Code != status || !strings.Contains(r.Err, says) {
		t.Errorf("%s; want status %d and %q", r, status, says)
	}
}

func TestRefusedCommandsChangeNothing(t *testing.T) {
	follow, unpack := prepareCommands(t)
	must(t, os.Symlink("c/r1", "link"))
	must(t, os.Mkdir("disk", 0o700))
	must(t, os.Symlink("../../disk", "c/r1/journal"))
	for _, wal := range []string{"disk1", "disk2/journal-7"} { // in the first epoch, and in a later one
		must(t, os.MkdirAll(wal, 0o700))
		must(t, os.WriteFile(wal+"/00000000000000000001.log", nil, 0o600))
	}
	must(t, os.Mkdir("journal-2027", 0o700)) // not a replica's
	must(t, os.Mkdir("full", 0o700))
	must(t, os.WriteFile("full/state.db", []byte("mine"), 0o600))
	before := listTree(t, ".")
	for _, start := range [][]string{follow, unpack} {
		for _, c := range []struct {
			args   string
			status int
			says   string
		}{
			{"", 2, "missing flag -dir"},
			{"-help", 0, "-json"},
			{"-dir new extra", 2, "; pass"},
			{"-dir c/r1", 2, "data directory of a replica"},
			{"-dir c/r1/reports/copy", 2, "data directory of a replica"},
			{"-dir link/copy", 2, "data directory of a replica"},
			{"-dir c/r1/journal", 2, "data directory of a replica"},
			{"-dir link/journal/copy", 2, "data directory of a replica"},
			{"-dir disk1/copy", 2, "write-ahead log of a replica"},
			{"-dir disk2/reports/copy", 2, "write-ahead log of a replica"},
			{"-dir full", 2, "is not empty"},
			{"-dir saved.gz", 2, "not a directory"},
			{"-dir new -kind memory", 2, "has no database"},
			{"-dir new -kind elsewhere", 2, "has not created it in -dir"},
			{"-dir new -kind used", 2, "has not created it in -dir"},
			{"-dir new -kind needs-id", 1, "works without Config.Node"},
		} {
			expect(t, c.status, c.says, slices.Concat(start, strings.Fields(c.args))...)
		}
	}
	expect(t, 2, "missing flag -trust", "unpack", "-dir", "new", "saved.gz")
	expect(t, 2, "cannot read missing", "unpack", "-trust", "none", "-dir", "new", "missing")
	expect(t, 2, "not a regular file", "unpack", "-trust", "none", "-dir", "new", "full")
	expect(t, 2, "missing.key", append(follow, "-dir", "new", "-key", "missing.key")...)
	expect(t, 0, "unpack -trust DIR -dir DIR FILE", "-help")
	if after := listTree(t, "."); !slices.Equal(before, after) {
		t.Errorf("the files were\n%v\nand are\n%v", before, after)
	}
	expect(t, 0, "", append(unpack, "-dir", "new")...)
}

func TestFollowUsesOnlyItsOwnDatabase(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a cluster that does not run")
	}
	follow, _ := prepareCommands(t)
	follow = slices.Clip(append(follow, "-dir", "copy"))
	expect(t, 1, "too few replicas answer", follow...)
	expect(t, 1, "restores are atomic", follow...)
	expect(t, 2, "opens another database", append(follow, "-kind", "used")...)
	expect(t, 2, "-admin: cannot serve", append(follow, "-admin", "nowhere")...)

	must(t, os.Remove("copy/state.db"))
	must(t, os.Symlink("../c/r1/state.db", "copy/state.db"))
	expect(t, 2, "replaced by a link", follow...)
	for _, text := range []string{"", `{"format":2,"file":"state.db"}`, `{"format":1,"file":"../reader.key"}`} {
		must(t, os.WriteFile("copy/copy.json", []byte(text), 0o600))
		expect(t, 2, "copy.json is damaged", follow...)
	}
}

// Release 1.10.0 writes this marker for the database "own", and later releases must accept it.
func TestStoredCopyMarker(t *testing.T) {
	const stored = `{"format":1,"file":"state.db",` +
		`"database":"5b3975651c3cab92d044c096dc30a1c2d9525497457472de48c51ecb363d1f4a"}` + "\n"
	follow, _ := prepareCommands(t)
	must(t, os.Mkdir("copy", 0o700))
	must(t, os.WriteFile("copy/copy.json", []byte(stored), 0o600))
	must(t, os.WriteFile("copy/state.db", nil, 0o600))
	expect(t, 1, "too few replicas answer", append(follow, "-dir", "copy")...)
}
