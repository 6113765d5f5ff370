package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/identity/tpm/tpmtest"
	"github.com/primebft/prime/internal/lab/proctest"
)

// TestKeyInTPM: a replica whose permanent key is in a TPM loses its disk, and comes back by prime run alone.
// One whose permanent key is in a file moves it to the TPM; the file is worth nothing then.
func TestKeyInTPM(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	device := tpmtest.Start(t)
	c := lostWithDevice(t, device)
	stolen, loadErr := config.Load(c.folder(3))
	file, err := os.ReadFile(filepath.Join(c.folder(3), "replica.key"))
	if err := errors.Join(loadErr, err); err != nil {
		t.Fatal(err)
	}
	c.run[3].Signal(syscall.SIGTERM)
	c.run[3].WaitExit()
	must(t, "recover", "--dir", c.folder(3), "--device", device)
	c.start(3)
	c.inEpoch(3, 3)
	c.submitAt(3, "moved")
	c.agree(3, 1, 2, 3, 4)
	c.refusesClient(3, stolen.Key)
	c.run[3].Signal(syscall.SIGTERM)
	c.run[3].WaitExit()
	moved, err := os.ReadFile(filepath.Join(c.folder(3), "replica.key"))
	if err != nil || strings.Contains(string(moved), "BEGIN PRIVATE KEY") || c.keys(3)["device_key"] == "" {
		t.Errorf("the permanent key of r3 has not moved: %v, %v\n%s", err, c.keys(3), moved)
	}
	c.identityOnly(3)
	if err := os.WriteFile(filepath.Join(c.folder(3), "replica.key"), file, 0o600); err != nil {
		t.Fatal(err)
	}
	refuse(t, 2, []string{"run", "--dir", c.folder(3)}, "replica.key", "wrong key", "replace the replica")
}

// TestKeyInToken: the same for a token that speaks PKCS #11, through the program for such tokens.
func TestKeyInToken(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	dir := t.TempDir()
	uri := softToken(t, dir)
	signer := proctest.Build(t, proctest.Program{Package: ".", Dir: "../../cmd/prime-pkcs11", Cgo: true})
	t.Setenv("PATH", filepath.Dir(signer)+string(filepath.ListSeparator)+os.Getenv("PATH"))
	lostWithDevice(t, uri)
}

// softToken makes a token in software, and returns the URI of a key in it.
func softToken(t *testing.T, dir string) string {
	t.Helper()
	libraries, _ := filepath.Glob("/usr/lib*/softhsm/libsofthsm2.so")
	if _, err := exec.LookPath("softhsm2-util"); err != nil || len(libraries) == 0 {
		t.Skip("SoftHSM 2 is not here: install it to test keys in tokens")
	}
	settings, pin := filepath.Join(dir, "softhsm2.conf"), filepath.Join(dir, "pin")
	err := errors.Join(os.WriteFile(settings, []byte("directories.tokendir = "+dir+"\n"), 0o600),
		os.WriteFile(pin, []byte("1234\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SOFTHSM2_CONF", settings)
	out, err := exec.Command("softhsm2-util", "--init-token", "--free", "--label", "prime", "--pin", "1234",
		"--so-pin", "5678").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return "pkcs11:token=prime;object=r2?module-path=" + libraries[0] + "&pin-source=file:" + pin
}

// lostWithDevice: r2, whose permanent key is in a device, loses its disk, and comes back with a new key that
// the device has certified.
func lostWithDevice(t *testing.T, device string) *cluster {
	t.Helper()
	c := joined(t, 4, map[int]string{2: device})
	c.start(1, 2, 3, 4)
	c.submitAt(2, "before")
	first := c.keys(2)
	c.kill(2)
	c.identityOnly(2)
	c.start(2)
	c.inEpoch(2, 2)
	c.submitAt(2, "with another key")
	if now := c.keys(2); now["public_key"] == first["public_key"] || now["device_key"] != first["device_key"] ||
		now["device_key"] == "" {
		t.Errorf("r2 had %v, and has %v", first, now)
	}
	return c
}

// joined makes a cluster of n replicas by prime keygen and prime join; devices have the permanent keys of
// some. Unless the flags list clients, it creates one.
func joined(t *testing.T, n int, devices map[int]string, flags ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir(), base: freePorts(t, 2*n), run: make([]*proctest.Process, n+1)}
	var public []string
	for i := 1; i <= n; i++ {
		args := []string{"keygen", "--dir", c.folder(i), "--id", fmt.Sprint(i), "--base-port",
			fmt.Sprint(c.base)}
		if devices[i] != "" {
			args = append(args, "--device", devices[i])
		}
		must(t, args...)
		public = append(public, filepath.Join(c.folder(i), fmt.Sprintf("r%d.public.toml", i)))
	}
	if !slices.Contains(flags, "--clients") {
		flags = append(flags, "--clients", c.newClient())
	}
	for i := 1; i <= n; i++ {
		must(t, slices.Concat([]string{"join", "--dir", c.folder(i), "--preset", "local"}, flags, public)...)
	}
	return c
}

// identityOnly leaves in a replica's folder what its operator has a copy of.
func (c *cluster) identityOnly(id int) {
	c.t.Helper()
	files, err := os.ReadDir(c.folder(id))
	if err != nil {
		c.t.Fatal(err)
	}
	for _, f := range files {
		if slices.Contains([]string{"cluster.toml", "node.toml", "replica.key"}, f.Name()) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(c.folder(id), f.Name())); err != nil {
			c.t.Fatal(err)
		}
	}
}

// keys are the public keys that the cluster has for a replica, by their names in cluster.toml.
func (c *cluster) keys(id int) map[string]string {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(c.folder(id), "cluster.toml"))
	if err != nil {
		c.t.Fatal(err)
	}
	_, of, _ := strings.Cut(string(text), fmt.Sprintf("[[replica]]\nid = %d\n", id))
	of, _, _ = strings.Cut(of, "[[replica]]")
	keys := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^(public_key|device_key) = "(.*)"$`).FindAllStringSubmatch(of,
		-1) {
		keys[m[1]] = m[2]
	}
	return keys
}
