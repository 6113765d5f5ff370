package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

// unpack reads an archive that prime report made.
func unpack(t *testing.T, name string) map[string]string {
	t.Helper()
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	zip, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for in := tar.NewReader(zip); ; {
		head, err := in.Next()
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		_, inside, _ := strings.Cut(head.Name, "/")
		all[inside] = string(text)
	}
}

// reported is a cluster of one replica, and what nobody must learn of it.
type reported struct {
	dir, folder, log string
	secrets          []string
}

// plantSecrets gives a folder all that a careless user may have put there: keys in the settings and in the log, which
// also names a client.
func plantSecrets(t *testing.T, dir string) *reported {
	t.Helper()
	const payload = "planted-update-7c1f"
	c := &reported{dir: dir, folder: filepath.Join(dir, "r1"), log: filepath.Join(dir, "r1.log")}
	c.secrets = []string{payload, hex.EncodeToString([]byte(payload)), base64.StdEncoding.EncodeToString([]byte(payload)),
		"203.0.113.77", "0x6b"}
	var careless bytes.Buffer
	careless.WriteString("level=WARN msg=\"client refused\" address=203.0.113.77:4711\nlevel=INFO msg=ready\n")
	for _, file := range []string{filepath.Join(c.folder, config.KeyFile), filepath.Join(dir, "operator.key")} {
		key, err := config.ReadKey(file)
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(file)
		block, _ := pem.Decode(text)
		if err != nil || block == nil {
			t.Fatalf("%s: %v", file, err)
		}
		c.secrets = append(c.secrets, string(key.Seed()), hex.EncodeToString(key.Seed()),
			base64.StdEncoding.EncodeToString(key.Seed()), base64.StdEncoding.EncodeToString(block.Bytes))
		careless.WriteString("key=" + hex.EncodeToString(key.Seed()) + "\n" + string(text))
	}
	settings := filepath.Join(c.folder, config.NodeFile)
	copyFile(t, settings, settings, func(s string) string { return "# " + c.secrets[len(c.secrets)-1] + "\n" + s })
	crash := "panic: wrong\n\ngoroutine 7 [running]:\nmain.seal({0x6b, 0x65, 0x79}, 0x4)\n\t/x/seal.go:7 +0x1\n"
	for file, text := range map[string]string{c.log: careless.String(), filepath.Join(c.folder, "crash.txt"): crash} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// examine demands that an archive has these files, and nothing that nobody must learn.
func (c *reported) examine(t *testing.T, archive string, want ...string) {
	t.Helper()
	all := unpack(t, archive)
	for name, text := range all {
		for _, secret := range c.secrets {
			if strings.Contains(text, secret) {
				t.Errorf("%s has %q", name, secret)
			}
		}
		if strings.Contains(path.Base(name), "key") || strings.Contains(name, "journal/") {
			t.Errorf("%s was packed", name)
		}
	}
	for _, name := range append(want, "README.txt", "machine.txt", "overview.txt", "r1/node.toml", "r1/cluster.toml",
		"r1/files.txt", "r1/last-run.json", "r1/crash.txt") {
		if all[name] == "" {
			t.Errorf("%s is not there, or empty", name)
		}
	}
}

// TestReport: whoever gets the archive can see how replicas are, whether they run or not, and finds no key, no update
// and no client, even where a key was written into a file or a log.
func TestReport(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--replicas-submit",
		"--base-port", strconv.Itoa(freePorts(t, 2)))
	c := plantSecrets(t, dir)
	r := openReplica(t, c.folder)
	if _, err := r.Submit(t.Context(), []byte(c.secrets[0])); err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(t.TempDir(), "running.tar.gz")
	said := must(t, "report", "--dir", c.folder, "--log", c.log, "--out", out)
	if !strings.Contains(said, "Review it before you share it: tar xzf ") {
		t.Errorf("it says\n%s", said)
	}
	c.examine(t, out, "r1/status.json", "r1/log.txt")
	if text := unpack(t, out)["r1/log.txt"]; !strings.Contains(text, "address=address-1:4711\nlevel=INFO msg=ready\n") {
		t.Errorf("the log is\n%s", text)
	}
	if again := command("report", "--dir", c.folder, "--out", out); again.code != exitUsage {
		t.Errorf("it writes over a file: exit %d", again.code)
	}
	if err := r.CloseNow(); err != nil {
		t.Fatal(err)
	}
	settings := filepath.Join(c.folder, config.NodeFile)
	text, _ := os.ReadFile(settings)
	text = append(text, "# https://anna:hunter2@host pin-value=hunter2 MC4CAQAwBQYDK2VwBCIEIhunter2hunter2\n"...)
	if err := os.WriteFile(settings, text, 0o644); err != nil {
		t.Fatal(err)
	}
	c.secrets = append(c.secrets, "hunter2")
	out = filepath.Join(t.TempDir(), "stopped.tar.gz")
	v := decode[reportView](t, must(t, "report", "--dir", dir, "--out", out, "--json"))
	if v.File != out || !slices.ContainsFunc(v.Missing, func(m string) bool { return strings.HasPrefix(m, "r1: log: ") }) {
		t.Errorf("it says %+v", v)
	}
	c.examine(t, out)
}
