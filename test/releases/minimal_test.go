package releases

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

var minimal = &release{name: "the minimal build", flags: []string{"-tags", "prime_minimal"}}

func needMinimal(t *testing.T) {
	t.Helper()
	today.need(t)
	minimal.need(t)
}

// minimalRefuses runs a program of the minimal build, which must fail with one line that names the missing part and
// the full build. It returns the exit code.
func minimalRefuses(t *testing.T, missing, program string, args ...string) int {
	t.Helper()
	r := minimal.run(t, program, args...)
	text := strings.TrimSpace(r.Out + r.Err)
	if r.Code == 0 || strings.Contains(text, "\n") || !strings.Contains(text, missing) ||
		!strings.Contains(text, "full build") {
		t.Errorf("want one line with %q and the full build; %v", missing, r)
	}
	return r.Code
}

// unchanged returns a function that checks that nothing below dir was created, modified or removed in the meantime.
func unchanged(t *testing.T, dir string) func() {
	read := func() map[string]string {
		files := map[string]string{}
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				files[path] = "no regular file"
				return err
			}
			content, err := os.ReadFile(path)
			files[path] = fmt.Sprintf("%x", sha256.Sum256(content))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	before := read()
	return func() {
		t.Helper()
		if after := read(); !maps.Equal(before, after) {
			t.Errorf("the files have changed from\n%v\nto\n%v", before, after)
		}
	}
}

// TestMinimalCommands: the minimal build hides the commands that it lacks, and refuses them and their flags.
func TestMinimalCommands(t *testing.T) {
	needMinimal(t)
	c := newCluster(t, minimal)
	network := filepath.Join(c.Dir, "net")
	minimal.prime(t, "topology", "make", "--dir", network, "--cluster", c.Dir, "--sites", "2")
	minimal.prime(t, "topology", "show", "--dir", network)
	defer unchanged(t, c.Dir)()
	for missing, args := range map[string][]string{
		"command demo":  {"demo", "--dir", filepath.Join(c.Dir, "demo"), "--duration", "1s"},
		"command lab":   {"lab", "script.txt"},
		"command bench": {"bench", "--help"},
		"command sim":   {"help", "sim"},
		"command model": {"model"},
		"--wan":         {"run", "--dir", c.DirOf(1), "--wan", "lan"},
		"--puppet":      {"run", "--dir", c.DirOf(1), "--puppet"},
		"--wan is":      {"overlay", "--dir", filepath.Join(network, "n1"), "--wan", "topology"},
		"--puppet is":   {"overlay", "--dir", filepath.Join(network, "n1"), "--puppet"},
		"--out":         {"topology", "show", "--dir", network, "--out", filepath.Join(c.Dir, "net.svg")},
	} {
		if code := minimalRefuses(t, missing, "prime", args...); code != 2 {
			t.Errorf("%v: exit code %d, want 2", args, code)
		}
	}
	for _, r := range []*release{minimal, today} {
		version := proctest.Decode[struct{ Minimal bool }](t, r.prime(t, "version", "--json"))
		said := strings.Contains(r.prime(t, "version"), "minimal build")
		listed := strings.Contains(r.prime(t, "--help"), "\n  bench ")
		if want := r == minimal; version.Minimal != want || said != want || listed == want {
			t.Errorf("%s: minimal in JSON %v, in text %v; help lists bench: %v", r.name, version.Minimal, said, listed)
		}
	}
}

// TestMinimalRefusesOldData: neither prime run nor prime.Open touches a data directory that may need a frozen core.
func TestMinimalRefusesOldData(t *testing.T) {
	needMinimal(t)
	for name, missing := range map[string]string{"from1": "protocol version 1", "killed": "protocol version 2"} {
		dir := t.TempDir()
		extract(t, filepath.Join("testdata", "stored", "2", name+".tar.gz"), dir)
		s := openArchived(t, filepath.Join(dir, name))
		check := unchanged(t, dir)
		if code := minimalRefuses(t, missing, "prime", "run", "--dir", s.DirOf(1)); code != 2 {
			t.Errorf("%s: exit code %d, want 2, which systemd does not restart", name, code)
		}
		minimalRefuses(t, missing, "replica", s.DirOf(1))
		minimalRefuses(t, missing, "prime", "recover", "--dir", s.DirOf(1))
		check()
	}
}

// TestMinimalRefusesOldCheckpoint: after a forced reconfiguration from protocol version 1, the epoch starts from a
// checkpoint whose client sessions only a frozen core can read.
func TestMinimalRefusesOldCheckpoint(t *testing.T) {
	needMinimal(t)
	c := newCluster(t, release8, "--rules", "1")
	c.start(today, c.IDs...)
	today.prime(t, "submit", "--dir", c.DirOf(1), "--timeout", patience.String(), "before")
	c.Kill(2, 3, 4)
	c.Change(c.DirOf(1), "--survivors", "--from", "r1", "--remove-replica", "r2,r3,r4", "f=0",
		fmt.Sprint("rules=", config.NewestRules)).Must()
	today.prime(t, "submit", "--dir", c.DirOf(1), "--timeout", patience.String(), "after")
	c.Stop(1)
	defer unchanged(t, c.Dir)()
	minimalRefuses(t, "checkpoint of protocol version 1", "prime", "run", "--dir", c.DirOf(1))
}

// TestMinimalCluster: replicas of the minimal build order updates beside one of the full build, through a
// reconfiguration and a crash.
func TestMinimalCluster(t *testing.T) {
	needMinimal(t)
	c := newCluster(t, minimal)
	c.start(minimal, c.IDs...)
	client := c.client(today, 4, 100)
	client.more(50)
	c.roll(client, 4)
	c.renew()
	client.more(20)
	c.Kill(1)
	c.start(minimal, 1)
	client.more(20)
	c.check(client.end())
}

// TestMinimalOpensStored: the minimal build continues a cluster of release 3, and one of release 2 after the full build
// has raised its protocol version.
func TestMinimalOpensStored(t *testing.T) {
	needMinimal(t)
	for _, release := range []string{"2", "3"} {
		t.Run("release "+release, func(t *testing.T) {
			dir := t.TempDir()
			extract(t, filepath.Join("testdata", "stored", release, "killed.tar.gz"), dir)
			s := openArchived(t, filepath.Join(dir, "killed"))
			if s.Config(s.DirOf(1)).Rules == 2 {
				s.live()
				s.renew()
				s.goOn()
				s.fall()
			}
			s.build = minimal
			s.live()
			s.again()
			s.goOn()
		})
	}
}
