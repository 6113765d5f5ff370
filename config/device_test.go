package config

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// inDevice is a permanent key in a device that is nowhere: config reads only what it says of itself.
func inDevice(t *testing.T) Device {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	public, err := DevicePublic(&key.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	return Device{At: "pkcs11:token=a;object=r1?pin-source=file:/etc/pin", Public: public,
		Wrapped: []byte("sealed")}
}

// TestDeviceFolder: a replica whose permanent key is in a device speaks with another one. Without that it is
// still known, and has to be renewed.
func TestDeviceFolder(t *testing.T) {
	t.Parallel()
	dir, d := t.TempDir(), inDevice(t)
	var files []string
	for id := 1; id <= 4; id++ {
		device := &d
		if id > 1 {
			device = nil
		}
		_, public, err := KeygenIn(device, filepath.Join(dir, fmt.Sprint("r", id)),
			Addresses(id, BasePort, Host{Host: "127.0.0.1"}), nil)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, public)
	}
	folder := filepath.Join(dir, "r1")
	if _, err := Join(folder, Cluster{Name: "a", F: 1, Auth: AuthReplica, Limits: DefaultLimits()}, Local(),
		files); err != nil {
		t.Fatal(err)
	}
	c, err := Load(folder)
	if err != nil || !c.Speaks() || c.Device == nil || c.Device.At != d.At ||
		!bytes.Equal(c.Device.Wrapped, d.Wrapped) {
		t.Fatalf("%+v: %v", c.Device, err)
	}
	path := filepath.Join(folder, KeyFile)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	// No secret is in it, so others may read it. Editors and mail change line ends.
	for _, saved := range []string{strings.ReplaceAll(string(text), "\n", "\r\n"), "\ufeff" + string(text)} {
		if err := os.WriteFile(path, []byte(saved), 0o644); err != nil {
			t.Fatal(err)
		}
		if c, err = Load(folder); err != nil || c.Device.At != d.At ||
			!bytes.Equal(c.Device.Wrapped, d.Wrapped) {
			t.Fatalf("%+v: %v", c.Device, err)
		}
	}
	if err := os.Remove(filepath.Join(folder, FirstKeyFile)); err != nil {
		t.Fatal(err)
	}
	if c, err = Load(folder); err != nil || c.Speaks() || c.Node.ID != 1 || len(c.Key) == 0 {
		t.Errorf("without its session key: %v", err)
	}
	wrong, err := inDevice(t).Encode("replica r1")
	if err != nil {
		t.Fatal(err)
	}
	for says, text := range map[string]string{
		"wrong key: it does not belong to the device_key of r1": string(wrong),
		"the device that holds": strings.Replace(string(text), "Device: ",
			"Drawer: ", 1),
		"no P-256 public key": strings.Replace(string(text), "MFkw", "MFkx",
			1),
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err = Load(folder); err == nil || !strings.Contains(err.Error(), says) ||
			!strings.Contains(err.Error(), KeyFile) {
			t.Errorf("%v, want %q", err, says)
		}
	}
}

// TestDeviceNames: a name of a device that would break the file is refused.
func TestDeviceNames(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"a:b\nc", " /dev/tpm", "\x00"} {
		d := inDevice(t)
		if d.At = at; WriteDevice(filepath.Join(t.TempDir(), "x"), d, "r1") == nil {
			t.Errorf("%q names a device", at)
		}
	}
}
