package releases

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// extractRelease9 unpacks an archive of release 9, and returns its directory.
func extractRelease9(t *testing.T, name string) string {
	t.Helper()
	today.source(t) // skips under -short
	dir := t.TempDir()
	extract(t, filepath.Join("testdata", "stored", "9", name+".tar.gz"), dir)
	return filepath.Join(dir, filepath.Base(name))
}

func readJSON[T any](t *testing.T, file string) T {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return proctest.Decode[T](t, string(text))
}

// TestFilesOfRelease9: the join file, receipt, backup, marker and key archive of an installation keep their meaning.
func TestFilesOfRelease9(t *testing.T) {
	dir := extractRelease9(t, "joined")
	in := func(name string) string { return filepath.Join(dir, name) }
	digest := readJSON[struct{ Digest string }](t, in("acknowledged.json")).Digest
	joined := today.prime(t, "join", "--dir", in("unjoined"), "--from", in("join.json"), "--json")
	if digest == "" || !strings.Contains(joined, digest) {
		t.Errorf("prime join prints %s, want the digest %s", joined, digest)
	}
	for _, trusted := range []string{in("first"), in("r1")} {
		today.prime(t, "verify", "--dir", trusted, "--payload", "with joined.receipt", in("joined.receipt"))
		today.prime(t, "backup", "check", "--trust", trusted, in("joined.backup"))
	}

	s := openArchived(t, dir)
	s.Set("kind", `"echo"`)
	s.spawn(today, 1)
	if p := s.Procs[1]; p.WaitExit() != 2 || !strings.Contains(p.Output(), "application.process") {
		t.Fatalf("prime run does not refuse a built-in application:\n%s", p.Output())
	}
	s.Set("kind", `"socket"`)

	node, err := config.Load(s.DirOf(2))
	if err == nil {
		err = os.RemoveAll(s.DirOf(2))
	}
	if err != nil {
		t.Fatal(err)
	}
	today.prime(t, "recover", "--dir", s.DirOf(2), "--archive", in("r2-keys.tar"), "--trusted", dir)
	s.SetIn(s.DirOf(2), "listen_clients", fmt.Sprintf("%q", node.Node.ListenClients)) // the archive has the old port
	s.words[2] = attach(t, s.DirOf(2), 0)
	s.Spawn(2)
	for _, id := range []int{1, 3, 4} {
		s.words[id] = attach(t, s.DirOf(id), 0)
	}
	s.start(today, 1, 3, 4)
	proctest.WaitReady(s.Procs[2])
	s.WaitEpoch(3, s.IDs...)
	s.goOn()
}

// TestClaimedDatabases: release 9 was interrupted while it examined databases with content that Prime has not written.
// Each is still refused, and has its content afterwards.
func TestClaimedDatabases(t *testing.T) {
	dir := extractRelease9(t, "other/claimed")
	move(t, dir)
	claimed := readJSON[struct{ Claimed map[string]string }](t, filepath.Join(dir, "acknowledged.json")).Claimed
	for _, name := range []string{"copy.db", "file.db", "full.db"} {
		file := filepath.Join(dir, name)
		p := spawn(t, today.program(t, "database"), filepath.Join(dir, "r1"), file)
		if p.WaitExit() != 1 || !strings.Contains(p.Output(), "content that Prime has not written") {
			t.Errorf("%s is not refused:\n%s", name, p.Output())
		}
		if got := readJSON[struct{ Lines string }](t, file).Lines; got == "" || got != claimed[name] {
			t.Errorf("%s has the content %q, want %q", name, got, claimed[name])
		}
	}
}

// TestClassicOfRelease9: prime-classic continues the stream of its stored directory, and periodic transfers stay off.
func TestClassicOfRelease9(t *testing.T) {
	dir := extractRelease9(t, "other/classic")
	c := openCluster(t, filepath.Join(dir, "cluster"))
	c.IDs = []int{1, 2, 3, 4}
	c.since = readJSON[struct{ Stream status }](t, filepath.Join(dir, "acknowledged.json")).Stream
	classic := func(command string, id int, args ...string) *proctest.Process {
		cmd := exec.Command(today.program(t, "classic"),
			append([]string{command, "-i", fmt.Sprint(id), "--sockets", "."}, args...)...)
		cmd.Dir = dir
		return proctest.Start(t, cmd)
	}
	var servers []*proctest.Process
	for _, id := range c.IDs {
		servers = append(servers, classic("prime", id))
	}
	proctest.WaitReady(servers...)
	c.watchWith(today, 1)
	for i, id := range c.IDs {
		client := classic("client", id, "-s", fmt.Sprint(id), "-c", "1", "--timeout", patience.String())
		if client.WaitExit() != 0 {
			t.Fatalf("the client of r%d has failed:\n%s", id, client.Output())
		}
		if strings.Contains(servers[i].Output(), "periodic transfers are on") {
			t.Errorf("r%d has periodic transfers", id)
		}
	}
	now := c.status(4)
	if want := c.follow(now.Ordinal, nil)[now.Ordinal]; now.Epoch != c.since.Epoch || now.Digest != want.Digest {
		t.Errorf("r4 has %+v, which does not continue %+v", now, c.since)
	}
}
