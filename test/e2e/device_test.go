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
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/identity/tpm/tpmtest"
	"github.com/primebft/prime/internal/lab/proctest"
)

// TestKeyInTPM: a replica whose permanent key is in a TPM loses its disk, and comes back by prime run alone.
// One whose permanent key is in a file moves it to the TPM; the file is worth nothing then.
func TestKeyInTPM(t *testing.T) {
	long(t)
	device := tpmtest.Start(t)
	c := lostWithDevice(t, device)
	stolen, loadErr := config.Load(c.DirOf(3))
	file, err := os.ReadFile(filepath.Join(c.DirOf(3), "replica.key"))
	if err := errors.Join(loadErr, err); err != nil {
		t.Fatal(err)
	}
	c.Stop(3)
	must(t, "recover", "--dir", c.DirOf(3), "--device", device)
	c.Start(3)
	c.WaitEpoch(3, 3)
	c.submitAt(3, "moved")
	c.agree(3, 1, 2, 3, 4)
	c.refusesClient(3, stolen.Key)
	c.Stop(3)
	moved, err := os.ReadFile(filepath.Join(c.DirOf(3), "replica.key"))
	if err != nil || strings.Contains(string(moved), "BEGIN PRIVATE KEY") || c.keys(3)["device_key"] == "" {
		t.Errorf("the permanent key of r3 has not moved: %v, %v\n%s", err, c.keys(3), moved)
	}
	c.Wipe(3, identity...)
	if err := os.WriteFile(filepath.Join(c.DirOf(3), "replica.key"), file, 0o600); err != nil {
		t.Fatal(err)
	}
	refuse(t, 2, []string{"run", "--dir", c.DirOf(3)}, "replica.key", "wrong key", "replace the replica")
}

// TestKeyInToken: the same for a token that speaks PKCS #11, through the program for such tokens.
func TestKeyInToken(t *testing.T) {
	long(t)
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
	proctest.Run(t, exec.Command("softhsm2-util", "--init-token", "--free", "--label", "prime", "--pin", "1234",
		"--so-pin", "5678")).Must()
	return "pkcs11:token=prime;object=r2?module-path=" + libraries[0] + "&pin-source=file:" + pin
}

// lostWithDevice: r2, whose permanent key is in a device, loses its disk, and comes back with a new key that
// the device has certified.
func lostWithDevice(t *testing.T, device string) *cluster {
	t.Helper()
	c := joined(t, 4, map[int]string{2: device})
	c.Start(1, 2, 3, 4)
	c.submitAt(2, "before")
	first := c.keys(2)
	c.Kill(2)
	c.Wipe(2, identity...)
	c.Start(2)
	c.WaitEpoch(2, 2)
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
	c := blankCluster(t)
	public := c.keygen(n, devices)
	if !slices.Contains(flags, "--clients") {
		flags = append(flags, "--clients", c.newClient())
	}
	for i := 1; i <= n; i++ {
		must(t, slices.Concat([]string{"join", "--dir", c.DirOf(i), "--preset", "local"}, flags, public)...)
	}
	return c
}

// keygen creates the keys of n replicas, and returns their public files. devices have the identity keys of some.
func (c *cluster) keygen(n int, devices map[int]string, flags ...string) (public []string) {
	c.t.Helper()
	for id := 1; id <= n; id++ {
		args := []string{"keygen", "--dir", c.DirOf(id), "--id", fmt.Sprint(id), "--base-port", fmt.Sprint(c.BasePort)}
		if devices[id] != "" {
			args = append(args, "--device", devices[id])
		}
		must(c.t, append(args, flags...)...)
		c.IDs = append(c.IDs, id)
		public = append(public, filepath.Join(c.DirOf(id), fmt.Sprintf("r%d.public.toml", id)))
	}
	return public
}

// identity names the files of a data directory that its operator has a copy of.
var identity = []string{"cluster.toml", "node.toml", "replica.key"}

// keys are the public keys that the cluster has for a replica, by their names in cluster.toml.
func (c *cluster) keys(id int) map[string]string {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(c.DirOf(id), "cluster.toml"))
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
