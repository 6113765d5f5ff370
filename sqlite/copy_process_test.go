package sqlite_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/sqlite"
)

// These tests run the commands follow and unpack of package service, and read their files with the sqlite3 shell.

const (
	listNames   = "SELECT group_concat(name, ' ') FROM t WHERE build IS NOT NULL"
	countTables = "SELECT count(*) FROM sqlite_schema WHERE name = 't'"
	// addFiller adds a megabyte of rows that listNames omits.
	addFiller = `WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT 1000)
		INSERT INTO t SELECT printf('%1000d', i), NULL FROM r RETURNING 1`
)

// copyReport has fields of the JSON that follow and unpack print.
type copyReport struct {
	Database, State, Source string
	Ordinal                 uint64
	Verified                uint64 `json:"verified_ordinal"`
	Trusted                 bool
	Signers                 []int
}

func (c shellCluster) followOnce(b build, dir string, flags ...string) proctest.Result {
	return proctest.Run(c.t, c.followCommand(b, dir, append(flags, "-once")...))
}

func (c shellCluster) unpack(b build, trust, dir, file string, flags ...string) proctest.Result {
	return proctest.Run(c.t, b.command(append([]string{"unpack", "-trust", trust, "-dir", dir, file}, flags...)...))
}

func (c shellCluster) hasNames(dir, want string) error {
	got := proctest.Run(c.t, exec.Command("sqlite3", "-readonly", filepath.Join(dir, "app.db"), listNames,
		"PRAGMA integrity_check"))
	if got.Out != want+"\nok\n" {
		return fmt.Errorf("%s; want %s", got, want)
	}
	return nil
}

// holder is an sqlite3 shell that stays open.
type holder struct {
	*proctest.Process
	t *testing.T
}

func hold(t *testing.T, dir string) holder {
	return holder{proctest.Start(t, exec.Command("sqlite3", "-cmd", ".timeout 60000", filepath.Join(dir, "app.db"))), t}
}

func (h holder) expect(sql, want string) {
	h.t.Helper()
	seen := len(h.Output())
	_, err := fmt.Fprintf(h.Stdin, "%s;\nSELECT 'done';\n", sql)
	check(h.t, err)
	h.WaitOutput("the result", func(out string) bool { return strings.HasSuffix(out[seen:], "done\n") })
	if got := strings.TrimSuffix(h.Output()[seen:], "\ndone\n"); got != want {
		h.t.Fatalf("%s: got %q, want %q", sql, got, want)
	}
}

func stopFollower(t *testing.T, p *proctest.Process) {
	t.Helper()
	check(t, p.Cmd.Process.Signal(syscall.SIGTERM))
	expectExit(t, p, 0, "")
}

func expectRefusal(t *testing.T, r proctest.Result, code int, text string) {
	t.Helper()
	if r.Code != code || !strings.Contains(r.Err, text) || r.Out != "" {
		t.Errorf("%s; want the exit code %d and %q", r, code, text)
	}
}

func expectNoDatabase(t *testing.T, root string) {
	t.Helper()
	check(t, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && strings.HasPrefix(e.Name(), "app.db") {
			t.Errorf("%s was left", path)
		}
		return err
	}))
}

// expectOnlyLiveRows searches a file for a second copy of a row of addFiller, and for a deleted row.
func expectOnlyLiveRows(t *testing.T, dir string) {
	t.Helper()
	file := read(t, filepath.Join(dir, "app.db"))
	if copies, deleted := strings.Count(file, "     999"), strings.Contains(file, "########"); copies != 1 || deleted {
		t.Errorf("%s has %d copies of a row; it has a deleted one: %v", dir, copies, deleted)
	}
}

func TestCopiesInBothSnapshotFormats(t *testing.T) {
	for format, b := range map[byte]build{2: oldBuild, 3: convertingBuild} {
		t.Run(string(b), func(t *testing.T) {
			c, root := newShellCluster(t), t.TempDir()
			c.start(b, c.IDs...)
			c.insert("a")
			c.submit(addFiller)
			c.insert("b")
			c.submit("INSERT INTO t VALUES (printf('%.9000c', '#'), NULL) RETURNING 1")
			c.submit("DELETE FROM t WHERE name GLOB '#*' RETURNING 1")
			backup := c.backUp()
			c.insert("c")

			_, from, err := manage.ReadBackup(t.Context(), backup, c.Dir)
			check(t, err)
			defer from.Close()
			snapshot, err := io.ReadAll(from)
			check(t, err)
			if got := snapshot[len("PRIMESQL")]; got != format {
				t.Fatalf("the snapshot %q has format %d, want %d", snapshot[:20], got, format)
			}

			dir := filepath.Join(root, "copy")
			line := regexp.MustCompile(`^\S+/copy/app.db is at ordinal \d+, confirmed by 2 of 4 replicas; loaded from`)
			if out := c.followOnce(b, dir).Must(); !line.MatchString(out) {
				t.Errorf("follow has printed %q", out)
			}
			check(t, c.hasNames(dir, "a b c"))
			c.insert("d")
			moved := dir + "2"
			check(t, os.Rename(dir, moved))
			lines := strings.Split(strings.TrimSpace(c.followOnce(b, moved, "-json").Must()), "\n")
			if r := proctest.Decode[copyReport](t, lines[len(lines)-1]); r.State != "current" || r.Ordinal < 5 ||
				r.Database != filepath.Join(moved, "app.db") {
				t.Errorf("follow has printed %q", lines)
			}
			check(t, c.hasNames(moved, "a b c d"))
			c.Kill(c.IDs...)
			const duplicate = `sqlite3 -readonly "$0"/app.db '.dump --nosys' | sqlite3 "$1"/app.db` // as in the manual
			proctest.Run(t, exec.Command("sh", "-c", duplicate, moved, root)).Must()
			check(t, c.hasNames(root, "a b c d"))
			expectOnlyLiveRows(t, root)

			dir = filepath.Join(root, "monday")
			r := proctest.Decode[copyReport](t, c.unpack(b, c.Dir, dir, backup, "-json").Must())
			if r.Database != filepath.Join(dir, "app.db") || !r.Trusted || len(r.Signers) < 2 || r.Source != "backup" {
				t.Errorf("unpack has reported %+v", r)
			}
			check(t, c.hasNames(dir, "a b"))
			expectOnlyLiveRows(t, dir)
			expectRefusal(t, c.unpack(b, c.Dir, dir, backup), 2, "is not empty")
			expectRefusal(t, c.followOnce(b, dir), 2, "is not empty")
			check(t, c.hasNames(dir, "a b"))

			c.refusesAlteredBackups(b, backup)
			c.unpacksSavedCopy(b, snapshot)
		})
	}
}

func (c shellCluster) refusesAlteredBackups(b build, backup string) {
	t, root := c.t, c.t.TempDir()
	genuine, file := []byte(read(t, backup)), filepath.Join(root, "altered")
	row := bytes.LastIndex(genuine, []byte("  999"))
	for text, altered := range map[string][]byte{
		"does not match its signed hash": append(append(bytes.Clone(genuine[:row]), "  111"...), genuine[row+5:]...),
		"and should have":                genuine[:len(genuine)-1],
		"checksum mismatch":              bytes.Replace(genuine, []byte("epoch = 1"), []byte("epoch = 2"), 1),
		"not a backup":                   nil,
	} {
		check(t, os.WriteFile(file, altered, 0o600))
		for _, trust := range []string{c.Dir, manage.TrustNone} {
			expectRefusal(t, c.unpack(b, trust, filepath.Join(root, "out"), file), 1, text)
		}
	}
	check(t, os.WriteFile(file, genuine, 0o600))
	_, from, err := manage.ReadBackup(t.Context(), file, c.Dir)
	check(t, err)
	defer from.Close()
	genuine[row] ^= 1
	check(t, os.WriteFile(file, genuine, 0o600))
	if _, err := io.Copy(io.Discard, from); !errors.Is(err, manage.ErrBadBackup) {
		t.Errorf("reading a backup that was altered after its verification: %v", err)
	}
	// With respect to another cluster's keys, the backup is a flawless forgery.
	expectRefusal(t, c.unpack(b, newShellCluster(t).Dir, filepath.Join(root, "out"), backup), 1, "cannot be traced")
	if left, _ := os.ReadDir(root); len(left) != 1 {
		t.Errorf("the directory has %v", left)
	}
}

func (c shellCluster) unpacksSavedCopy(b build, snapshot []byte) {
	t, root := c.t, c.t.TempDir()
	file, dir := filepath.Join(root, "database-1.gz"), filepath.Join(root, "out")
	pack := func(content []byte) []byte {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, err := w.Write(content)
		check(t, err)
		check(t, w.Close())
		return packed.Bytes()
	}
	genuine, wrongSum := pack(snapshot), pack(snapshot)
	wrongSum[len(wrongSum)-8] ^= 1
	for _, damaged := range [][]byte{genuine[:len(genuine)/2], wrongSum, pack(snapshot[:len(snapshot)-1])} {
		check(t, os.WriteFile(file, damaged, 0o600))
		expectRefusal(t, c.unpack(b, manage.TrustNone, dir, file), 1, "no database was written")
	}
	check(t, os.WriteFile(file, genuine, 0o600))
	expectRefusal(t, c.unpack(b, c.Dir, dir, file), 2, "has no signatures")
	expectNoDatabase(t, root)
	if out := c.unpack(b, manage.TrustNone, dir, file).Must(); !strings.Contains(out, "checked only for damage") {
		t.Errorf("unpack has printed %q", out)
	}
	check(t, c.hasNames(dir, "a b"))
}

// fork returns a cluster with the ID and the keys of one that has yet to start, on other ports.
func (c shellCluster) fork() shellCluster {
	fork := shellCluster{proctest.NewCluster(c.t, c.Program), c.t}
	fork.IDs = c.IDs
	proctest.Run(c.t, exec.Command("cp", "-Rp", c.Dir, fork.Dir)).Must()
	port := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	for _, dir := range []string{fork.Dir, fork.DirOf(1), fork.DirOf(2), fork.DirOf(3), fork.DirOf(4)} {
		file := filepath.Join(dir, config.ClusterFile)
		text := port.ReplaceAllStringFunc(read(c.t, file), func(address string) string {
			var n int
			_, _ = fmt.Sscanf(address, "127.0.0.1:%d", &n)
			return fmt.Sprint("127.0.0.1:", n-c.BasePort+fork.BasePort)
		})
		check(c.t, os.WriteFile(file, []byte(text), 0o600))
	}
	return fork
}

// The follower's r4 has the right key, and offers a forged history that is longer than the true one, with a checkpoint.
func TestCopyIgnoresByzantineReplica(t *testing.T) {
	c, root := newShellCluster(t), t.TempDir()
	forged := c.fork()
	forged.start(oldBuild, forged.IDs...)
	for range 10 {
		forged.insert("x")
	}
	forged.backUp()
	forged.insert("x")
	forged.followOnce(oldBuild, filepath.Join(root, "control")).Must()
	check(t, c.hasNames(filepath.Join(root, "control"), "x"+strings.Repeat(" x", 10)))
	forged.Kill(1, 2, 3)

	file, dir := filepath.Join(root, config.ClusterFile), filepath.Join(root, "copy")
	check(t, os.WriteFile(file, []byte(strings.Replace(read(t, filepath.Join(c.Dir, config.ClusterFile)),
		c.Config(c.Dir).Replicas[3].ClientAddress, c.Config(forged.Dir).Replicas[3].ClientAddress, 1)), 0o600))
	alone := c.followOnce(oldBuild, dir, "-cluster", file, "-timeout", "1s")
	expectRefusal(t, alone, 1, "too few replicas answer")
	expectNoDatabase(t, dir)
	follower := proctest.Start(t, c.followCommand(oldBuild, dir, "-cluster", file))
	follower.WaitLines("that only r4 is connected", func(lines []string) bool {
		return slices.ContainsFunc(lines, func(line string) bool {
			return strings.Contains(line, "too few replicas answer; r1: ") && !strings.Contains(line, "; r4: ")
		})
	})
	if got := c.shell(dir, listNames); !strings.Contains(got.Err, "no such table") {
		t.Errorf("the copy has taken the state of r4: %s", got)
	}

	c.start(oldBuild, c.IDs...)
	c.insert("a")
	wait.For(t, func() error { return c.hasNames(dir, "a") })
	stopFollower(t, follower)
	c.backUp()
	c.insert("b")
	for dir, want := range map[string]string{dir: "; equal to ", filepath.Join(root, "new"): "; loaded from "} {
		if out := c.followOnce(oldBuild, dir, "-cluster", file).Must(); !strings.Contains(out, want) {
			t.Errorf("follow has printed %q, want %q", out, want)
		}
		check(t, c.hasNames(dir, "a b"))
	}
}

func TestDivergedCopyIsErased(t *testing.T) {
	const faulty build = "faulty" // it inserts other values than the replicas
	c, running, stopped := newShellCluster(t), t.TempDir(), t.TempDir()
	c.start(oldBuild, c.IDs...)
	c.insert("a")
	c.followOnce(faulty, stopped).Must()
	follower := c.follow(faulty, running)
	follower.WaitText(" is at ordinal ")
	reader := hold(t, running)
	reader.expect("SELECT build FROM t", "faulty")
	check(t, os.WriteFile(filepath.Join(running, "report.csv"), []byte("kept"), 0o600))

	c.insert("b")
	c.backUp()
	expectExit(t, follower, 1, "app.db has been erased")
	reader.expect(countTables, "0")
	expectRefusal(t, c.followOnce(faulty, stopped), 1, "differs from the cluster's")
	for _, dir := range []string{running, stopped} {
		if got := c.shell(dir, "SELECT * FROM t"); !strings.Contains(got.Err, "no such table") {
			t.Errorf("the diverged copy was left: %s", got)
		}
		c.followOnce(oldBuild, dir).Must()
		if got := c.shell(dir, "SELECT group_concat(build) FROM t").Must(); got != "old,old\n" {
			t.Errorf("the new copy has %q", got)
		}
	}
	reader.expect(listNames, "a b")
	if read(t, filepath.Join(running, "report.csv")) != "kept" {
		t.Error("the user's file was changed")
	}

	expectRefusal(t, c.followOnce(overtakenBuild, running), 1, "repeat the command")

	// A crash between the two writes of an erasure leaves the rows with an invalid position.
	c.Kill(c.IDs...)
	a, err := openEngines(prime.Config{Dir: stopped}, nil)
	check(t, err)
	db := app.DatabaseOf(a).(*sqlite.DB)
	_, err = db.Apply(nil, invalidPosition())
	check(t, errors.Join(err, db.Close()))
	expectRefusal(t, c.followOnce(oldBuild, stopped, "-timeout", "1ms"), 1, "too few replicas answer")
	if got := c.shell(stopped, countTables).Must(); got != "0\n" {
		t.Error("the rows of an interrupted erasure were left")
	}
}

func invalidPosition() []byte { return make([]byte, 9) }

// overtakenDB has begun to load a checkpoint when its follower is closed.
type overtakenDB struct {
	*sqlite.DB
	closing atomic.Bool
}

func (db *overtakenDB) Interrupt() { db.closing.Store(true) }

func (db *overtakenDB) Position() ([]byte, error) {
	if db.closing.Load() {
		return invalidPosition(), nil
	}
	return db.DB.Position()
}

// A shell opens the copy while it is empty, and keeps it across a restart of the command. Until the first record, the
// file is writable, so the shell can also lock it while the follower runs.
func TestCopyIsOpenedBeforeItsFirstRecord(t *testing.T) {
	c, dir := newShellCluster(t), t.TempDir()
	follower := c.follow(oldBuild, dir)
	follower.WaitText("too few replicas answer")
	reader := hold(t, dir)
	reader.expect(countTables, "0")
	stopFollower(t, follower)

	follower = c.follow(oldBuild, dir)
	follower.WaitText("too few replicas answer")
	locker := hold(t, dir)
	locker.expect("BEGIN IMMEDIATE; "+countTables, "0")
	c.start(oldBuild, c.IDs...)
	c.insert("a")
	follower.WaitText("another program has locked it")
	stopFollower(t, follower)
	expectRefusal(t, c.followOnce(oldBuild, dir, "-timeout", "5s"), 1, "within 5s: another program has locked it")
	locker.Kill()
	c.followOnce(oldBuild, dir).Must()
	reader.expect(listNames, "a")
}

// A run with -once keeps the file that it has created when a lock makes it try again.
func TestNewCopyIsLocked(t *testing.T) {
	c, dir := newShellCluster(t), t.TempDir()
	follower := proctest.Start(t, c.followCommand(oldBuild, dir, "-once", "-timeout", "0"))
	follower.WaitText("too few replicas answer")
	locker := hold(t, dir)
	locker.expect("BEGIN IMMEDIATE; "+countTables, "0")
	c.start(oldBuild, c.IDs...)
	c.insert("a")
	follower.WaitText("another program has locked it")
	locker.expect("COMMIT; SELECT 1", "1")
	expectExit(t, follower, 0, " is at ordinal ")
	locker.expect(listNames, "a")
}

// A reset discards all updates. The command saves them, and rebuilds the copy while a shell has it open.
func TestCopyFollowsAReset(t *testing.T) {
	c, dir := newShellCluster(t, "--storage", "ephemeral", "--reset", "automatic"), t.TempDir()
	c.start(oldBuild, c.IDs...)
	c.insert("a")
	follower := c.follow(oldBuild, dir)
	follower.WaitText(" is at ordinal ")
	reader := hold(t, dir)
	reader.expect("BEGIN; "+listNames, "a")

	c.Kill(c.IDs...)
	c.start(oldBuild, c.IDs...)
	c.insert("z")
	follower.WaitText("following it again")
	wait.For(t, func() error { return c.hasNames(dir, "z") })
	reader.expect(listNames, "a")
	reader.expect("COMMIT; "+listNames, "z")
	stopFollower(t, follower)

	saved, _ := filepath.Glob(filepath.Join(dir, "database-*.gz"))
	if len(saved) != 1 {
		t.Fatalf("the saved copies are %v", saved)
	}
	out := t.TempDir()
	c.unpack(oldBuild, manage.TrustNone, out, saved[0]).Must()
	check(t, c.hasNames(out, "a"))
}

func TestCopyFollowsWhileItIsRead(t *testing.T) {
	c, dir := newShellCluster(t), t.TempDir()
	c.start(oldBuild, c.IDs...)
	c.insert("a")
	follower := c.follow(oldBuild, dir)
	follower.WaitText(" is at ordinal ")
	expectRefusal(t, c.followOnce(oldBuild, dir), 1, "data directory in use")

	reader := hold(t, dir)
	reader.expect("BEGIN; "+listNames, "a")
	for range 20 { // beyond the size at which the WAL is copied
		c.submit(addFiller)
	}
	c.insert("b")
	c.backUp()
	wait.For(t, func() error { return c.hasNames(dir, "a b") })
	follower.Kill()
	c.insert("c")
	follower = c.follow(oldBuild, dir)
	follower.WaitText(" is at ordinal ")
	check(t, c.hasNames(dir, "a b c"))
	reader.expect(listNames, "a")
	reader.expect("COMMIT; "+listNames, "a b c")

	stopFollower(t, follower)
	reader.Kill()
	reader = hold(t, dir)
	reader.expect("PRAGMA locking_mode = EXCLUSIVE; "+listNames, "exclusive\na b c")
	c.insert("d")
	admin := fmt.Sprint("127.0.0.1:", proctest.Ports(t, 1))
	follower = proctest.Start(t, c.followCommand(oldBuild, dir, "-admin", admin))
	follower.WaitText("another program has locked it")
	reader.Kill()
	follower.WaitText(" is at ordinal ")
	check(t, c.hasNames(dir, "a b c d"))
	response, err := http.Get("http://" + admin + "/metrics")
	check(t, err)
	defer response.Body.Close()
	if page, _ := io.ReadAll(response.Body); !bytes.Contains(page, []byte("prime_follower_running 1")) {
		t.Errorf("the metrics are:\n%s", page)
	}

	c.Kill(3, 4)
	follower.WaitText("lags by up to")
	stopFollower(t, follower)
	check(t, c.hasNames(dir, "a b c d"))
}
