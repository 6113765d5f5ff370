package main

import (
	"archive/tar"
	"bytes"
	"crypto/elliptic"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vfs"
)

// archiveSite is a new cluster, and the files of its r2.
type archiveSite struct {
	*testing.T
	trusted, r2, file, rebuilt string
	files                      map[string]string
}

func newArchiveSite(t *testing.T, flags ...string) *archiveSite {
	t.Helper()
	dir := t.TempDir()
	s := &archiveSite{T: t, trusted: filepath.Join(dir, "c"), r2: filepath.Join(dir, "c", "r2"),
		file: filepath.Join(dir, "r2-keys.tar"), rebuilt: filepath.Join(dir, "machine", "r2")}
	must(t, append([]string{"init", "--dir", s.trusted}, flags...)...)
	s.files = s.list(s.r2)
	return s
}

func (s *archiveSite) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *archiveSite) read(path ...string) string {
	s.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	s.check(err)
	return string(text)
}

// list returns the regular files of a directory, which may be missing.
func (s *archiveSite) list(dir string) map[string]string {
	files := map[string]string{}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.Type().IsRegular() {
			files[e.Name()] = s.read(dir, e.Name())
		}
	}
	return files
}

// pack writes the archive as tar does, with names that begin with "./". The extra entries have no content.
func (s *archiveSite) pack(files map[string]string, extra ...tar.Header) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		s.check(w.WriteHeader(&tar.Header{Name: "./" + name, Mode: 0o4777, Size: int64(len(files[name]))}))
		_, err := w.Write([]byte(files[name]))
		s.check(err)
	}
	for _, h := range extra {
		s.check(w.WriteHeader(&h))
	}
	s.check(errors.Join(w.Close(), os.WriteFile(s.file, b.Bytes(), 0o600)))
}

func (s *archiveSite) recovery() []string {
	return []string{"recover", "--dir", s.rebuilt, "--archive", s.file, "--trusted", s.trusted}
}

func (s *archiveSite) edit(flags ...string) []string {
	return slices.Concat([]string{"archive", "--from", s.file, "--trusted", s.trusted}, flags, []string{s.file})
}

// refuses runs a command that must change neither the archive nor the rebuilt directory.
func (s *archiveSite) refuses(says string, args ...string) {
	s.Helper()
	file, dir := s.read(s.file), s.list(s.rebuilt)
	if r := command(args...); r.code != exitUsage || !strings.Contains(r.err, says) {
		s.Errorf("%v: want %q, got %+v", args, says, r)
	}
	if s.read(s.file) != file || !maps.Equal(dir, s.list(s.rebuilt)) {
		s.Errorf("%v has changed files", args)
	}
}

func (s *archiveSite) wantRebuilt(extra ...string) {
	s.Helper()
	want := append(extra, "cluster.toml", "joined", "lock", "node.toml", "operators.toml", "renewal.json",
		"replica.key")
	slices.Sort(want)
	files := s.list(s.rebuilt)
	delete(files, "session-2.key") // the new key; a start without it creates another
	if got := slices.Sorted(maps.Keys(files)); !slices.Equal(got, want) {
		s.Errorf("the directory has %v, want %v", got, want)
	}
	s.check(config.Check(s.rebuilt))
}

// The archive travels through pipes, as over ssh. It then gets an overlay without another look at the replica's key.
func TestArchiveIsSavedEditedAndRestored(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t, "--proof", "bls")
	piped := func(in string, args ...string) {
		var out bytes.Buffer
		if code := run(args, strings.NewReader(in), &out, &out); code != exitDone {
			t.Fatalf("%v: exit %d: %s", args, code, &out)
		}
	}
	piped(must(t, "archive", "--dir", s.r2, "-"), "archive", "--from", "-", "--trusted", s.trusted, s.file)
	s.refuses("move it away", "archive", "--dir", filepath.Join(s.trusted, "r1"), s.file)
	s.check(os.RemoveAll(s.r2))

	net, node := filepath.Join(t.TempDir(), "net"), filepath.Join(t.TempDir(), "edited.toml")
	must(t, "topology", "make", "--dir", net, "--cluster", s.trusted, "--sites", "2")
	s.check(os.WriteFile(node, []byte("id = 2\n[network]\noverlay = \"topology.toml\"\n"), 0o600))
	s.refuses("topology.toml: it is missing", s.edit("--node", node)...)
	r := decode[archived](t, must(t, s.edit("--node", node, "--topology", net+"/topology.toml", "--json")...))
	want := []string{"cluster.toml", "node.toml", "operators.toml", "replica.key", "share.key", "topology.toml"}
	if r.Replica != 2 || !slices.Equal(r.Files, want) ||
		!slices.Contains(r.Settings, `network.overlay = "topology.toml"`) {
		t.Errorf("%+v", r)
	}
	if info, err := os.Stat(s.file); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	piped(s.read(s.file), "recover", "--dir", s.rebuilt, "--archive", "-", "--trusted", s.trusted)
	s.wantRebuilt("share.key", "topology.toml")
	if s.read(s.rebuilt, "node.toml") != s.read(node) {
		t.Error("the edit is lost")
	}
	s.refuses("omit --archive", s.recovery()...)
}

// An archive of a whole directory yields only the keys and settings. Its configuration is never used.
func TestRecoverIgnoresOtherEntries(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	other := newArchiveSite(t).files
	for _, name := range []string{"new", "moved", "journal/1", "session-3.key", "replica.next.key",
		"../out", "a/node.toml"} {
		s.files[name] = other["replica.key"]
	}
	s.files["cluster.toml"], s.files["operators.toml"] = other["cluster.toml"], other["operators.toml"]
	s.pack(s.files, tar.Header{Name: "epochs", Typeflag: tar.TypeSymlink, Linkname: ".."})
	s.refuses("another name", s.edit()...)
	if r := command(s.recovery()...); r.code != exitDone || !strings.Contains(r.err, "has other files") {
		t.Fatalf("want a warning, got %+v", r)
	}
	s.wantRebuilt()
	inside, _ := os.ReadDir(s.rebuilt)
	if beside, _ := os.ReadDir(filepath.Dir(s.rebuilt)); len(beside) != 1 || len(inside) != len(s.list(s.rebuilt)) {
		t.Errorf("found %v and %v", beside, inside)
	}
	for _, name := range []string{"cluster.toml", "operators.toml"} {
		if s.read(s.rebuilt, name) != s.read(s.trusted, name) {
			t.Errorf("%s is not the trusted file", name)
		}
	}
}

func TestBadArchivesAreRefused(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t, "--proof", "bls")
	both := func(says string) {
		t.Helper()
		s.refuses(says, s.recovery()...)
		s.refuses(says, s.edit()...)
	}
	header, _, _ := strings.Cut(s.files["share.key"], "\n\n")
	_, secret, _ := strings.Cut(s.read(s.trusted, "r1", "share.key"), "\n\n")
	for _, test := range []struct{ says, name, text string }{
		{"not the identity key", "replica.key", s.read(s.trusted, "client.key")},
		{"not an Ed25519 private key", "replica.key", "junk"},
		{"replica.key: it is missing", "replica.key", ""},
		{"share.key: it is missing", "share.key", ""},
		{"secret key share does not match", "share.key", header + "\n\n" + secret},
		{"node.toml:1", "node.toml", "junk"},
		{"name the file topology.toml", "node.toml", "id = 2\n[network]\noverlay = \"../net.toml\"\n"},
	} {
		files := maps.Clone(s.files)
		files[test.name] = test.text
		if test.text == "" {
			delete(files, test.name)
		}
		s.pack(files)
		both(test.says)
	}
	s.pack(s.files, tar.Header{Name: "replica.key", Typeflag: tar.TypeSymlink, Linkname: s.r2 + "/replica.key"})
	both("not a regular file")
	s.check(os.Truncate(s.file, 700))
	both("unexpected EOF")
	s.check(os.Truncate(s.file, vfs.MaxFile+1))
	both("16 MiB")

	s.pack(s.files)
	s.refuses("add --trusted", s.recovery()[:5]...)
	s.refuses("add --trusted", "archive", "--from", s.file)
	s.refuses("add --archive", "recover", "--dir", s.r2, "--trusted", s.trusted)
	s.refuses("omit --application", append(s.recovery(), "--application")...)
	s.refuses("omit --json", "archive", "--dir", s.r2, "--json", "-")
	s.refuses("no archive to write", "archive", "--dir", s.r2)
	s.check(os.WriteFile(filepath.Join(s.r2, config.NextKeyFile), nil, 0o600))
	s.refuses("being moved to a device", "archive", "--dir", s.r2, "-")
	s.check(os.Remove(filepath.Join(s.trusted, "operators.toml")))
	both("operators.toml: it does not exist")
}

// The WAL may have a disk of its own, which must be empty too.
func TestRecoverFromArchiveWithLogDisk(t *testing.T) {
	t.Parallel()
	s, disk := newArchiveSite(t), t.TempDir()
	must(t, "archive", "--dir", s.r2, s.file)
	s.check(errors.Join(os.MkdirAll(s.rebuilt+"/lost+found", 0o700), os.Mkdir(disk+"/lost+found", 0o700),
		os.Symlink(disk, s.rebuilt+"/journal"), os.WriteFile(disk+"/old", nil, 0o600)))
	s.refuses("contains a write-ahead log", s.recovery()...)
	s.check(os.Remove(disk + "/old"))
	must(t, s.recovery()...)
	s.wantRebuilt()
}

// From each write on, all writes fail, as if the process had been killed. No incomplete directory may load.
func TestInterruptedRecoveryFromArchive(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the command once for each write")
	}
	t.Parallel()
	s := newArchiveSite(t)
	must(t, "archive", "--dir", s.r2, s.file)
	machine := filepath.Dir(s.rebuilt)
	for _, existing := range []string{machine, s.rebuilt} {
		for writes, done := 0, false; !done; writes++ {
			s.check(errors.Join(os.RemoveAll(machine), os.MkdirAll(existing, 0o700)))
			var mu sync.Mutex
			left := writes
			stop := vfs.Intercept(machine, func(op vfs.Op) (func(), error) {
				mu.Lock()
				defer mu.Unlock()
				if op.Kind.Mutates() {
					left--
				}
				if left < 0 {
					return nil, syscall.EIO
				}
				return nil, nil
			})
			done = command(s.recovery()...).code == exitDone
			stop()
			if _, err := config.Load(s.rebuilt); err == nil || done {
				s.wantRebuilt()
			} else if r := command(s.recovery()...); r.code == exitDone {
				s.wantRebuilt()
			} else if !strings.Contains(r.err, "interrupted; remove its content") {
				t.Errorf("after %d writes: %s", writes, r.err)
			}
		}
	}
}

func TestOnlyReplicaIsNotRebuilt(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	s.trusted, s.rebuilt = filepath.Join(t.TempDir(), "alone"), filepath.Join(t.TempDir(), "r1")
	mustWithoutTolerance(t, "init", "--dir", s.trusted, "--f", "0")
	must(t, "archive", "--dir", filepath.Join(s.trusted, "r1"), s.file)
	s.refuses(s.rebuilt+": cannot recover the only replica", s.recovery()...)
	if _, err := os.Stat(s.rebuilt); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory was created: %v", err)
	}
}

// With another replica's archive, the rebuilt replica would replace the session key of a healthy one.
func TestRecoverRefusesArchiveOfAnotherDirectory(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	must(t, "archive", "--dir", filepath.Join(s.trusted, "r3"), s.file)
	s.refuses("the archive has the key of r3", s.recovery()...)
	s.rebuilt = filepath.Join(filepath.Dir(s.rebuilt), "data")
	must(t, s.recovery()...)
}

// Anybody can write the replica.key of a key in a device, and thereby choose the helper program that the replica runs.
func TestUnverifiedPartsOfArchiveAreShown(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	file, curve := filepath.Join(s.trusted, config.ClusterFile), elliptic.P256().Params()
	cluster, err := config.LoadCluster(file)
	s.check(err)
	device := config.Device{At: "planted:key", Public: elliptic.MarshalCompressed(curve, curve.Gx, curve.Gy)}
	cluster.Replicas[1].DeviceKey = device.Public
	key, err := device.Encode("r2")
	s.check(errors.Join(err, os.WriteFile(file, cluster.Encode(), 0o644)))
	s.pack(map[string]string{"replica.key": string(key), "node.toml": "id = 2\n[admin]\nlisten = \"off\"\n"})
	for _, args := range [][]string{s.edit(), s.recovery()} {
		said := must(t, args...)
		if !strings.Contains(said, "planted:key") || !strings.Contains(said, `admin.listen = "off"`) ||
			strings.Contains(said, "verified the identity key") {
			t.Errorf("%s: %s", args[0], said)
		}
	}
}

// A second prime init with the same public key files creates another cluster with the same keys.
func TestArchiveOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	must(t, "archive", "--dir", s.r2, s.file)
	file := filepath.Join(s.trusted, config.ClusterFile)
	other, err := config.LoadCluster(file)
	other.ID[0]++
	s.check(errors.Join(err, os.WriteFile(file, other.Encode(), 0o644)))
	for _, args := range [][]string{s.edit()[:5], s.edit(), s.recovery()} {
		s.refuses("the key was saved in the cluster with ID", args...)
	}
}

func TestArchiveKeepsTheApplication(t *testing.T) {
	t.Parallel()
	s, node := newArchiveSite(t, "--app", "socket"), filepath.Join(t.TempDir(), "node.toml")
	must(t, "archive", "--dir", s.r2, s.file)
	s.check(os.WriteFile(node, []byte("id = 2\n"), 0o600))
	s.refuses(`with kind = "socket" under [app]`, s.edit("--node", node)...)
	s.check(os.WriteFile(node, []byte("id = 2\n[app]\nkind = \"socket\"\n"), 0o600))
	if r := decode[archived](t, must(t, s.edit("--node", node, "--json")...)); r.App != "socket" {
		t.Errorf("an explicit kind: %+v", r)
	}
}

// Without its last argument, prime archive only verifies, and prime restore only prepares a directory.
func TestEmptyArgumentsAreRefused(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	must(t, "archive", "--dir", s.r2, s.file)
	for _, args := range [][]string{s.edit()[:5], {"backup", "--dir", s.trusted}, {"restore", "--dir", s.r2},
		{"init", "--dir", s.rebuilt}} {
		s.refuses("the argument is empty", append(args, "")...)
	}
}
