package identity_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/identity"
)

// program puts a program into PATH that speaks to devices named NAME:... It has what follows the colon for a
// key.
func program(t *testing.T, name, does string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "prime-"+name), []byte("#!/bin/sh\nkey=${2#*:}\n"+does+"\n"),
		0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+string(filepath.ListSeparator)+os.Getenv("PATH"))
}

// keyFile is the file of a key as OpenSSL writes it.
func keyFile(t *testing.T, curve elliptic.Curve) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "key.pem")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}),
		0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// script is the example of docs/operate/keys.md.
const script = `case $1 in
make) openssl pkey -in "$key" -pubout ;;
sign) openssl dgst -sha256 -sign "$key" ;;
esac`

// TestProgram: a script can speak to a device. The folder of a replica moves to it, and from then on its key
// signs.
func TestProgram(t *testing.T) {
	if testing.Short() {
		t.Skip("needs openssl: make test-all runs it")
	}
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("openssl is not here")
	}
	program(t, "script", script)
	at := "script:" + keyFile(t, elliptic.P256())
	d, err := identity.Make(t.Context(), at)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "r2")
	r, _, err := config.Keygen(dir, config.Addresses(2, 7100, config.Host{Host: "127.0.0.1"}))
	if err != nil {
		t.Fatal(err)
	}
	if public, _, err := identity.Next(t.Context(), dir, r); public != nil || err != nil {
		t.Errorf("the replica moves before anybody wants it: %v", err)
	}
	if err := identity.Await(dir, d, 2); err != nil {
		t.Fatal(err)
	}
	public, consent, err := identity.Next(t.Context(), dir, r)
	if err != nil || string(public) != string(d.Public) {
		t.Fatalf("%x: %v", public, err)
	}
	signed(t, r, false, dir)
	moved := r
	moved.DeviceKey = public
	if b, err := consent([]byte("x")); err != nil || !moved.Certifies([]byte("x"), b) {
		t.Errorf("the next key does not sign: %v", err)
	}
	signed(t, moved, true, dir) // as after a crash
	if err := identity.Settle(dir, r); err != nil {
		t.Fatal(err)
	}
	signed(t, r, false, dir) // nothing has moved yet
	if err := identity.Settle(dir, moved); err != nil {
		t.Fatal(err)
	}
	signed(t, moved, true, dir)
	if _, err := identity.Open(t.Context(), dir, r); err == nil {
		t.Error("the former key is still there")
	}
}

// signed demands that the permanent key in a folder is a replica's, and signs.
func signed(t *testing.T, r config.Replica, device bool, dir string) {
	t.Helper()
	key, err := identity.Open(t.Context(), dir, r)
	if err != nil {
		t.Fatal(err)
	}
	b, err := key.Sign([]byte("a statement"))
	if err != nil || !r.Certifies([]byte("a statement"), b) || r.Certifies([]byte("another"), b) ||
		device != (len(r.DeviceKey) > 0) {
		t.Errorf("the signature is wrong: %v", err)
	}
}

// TestBadPrograms: whatever a program does, the error names it and what it said.
func TestBadPrograms(t *testing.T) {
	if testing.Short() {
		t.Skip("needs openssl: make test-all runs it")
	}
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("openssl is not here")
	}
	p256, other := keyFile(t, elliptic.P256()), keyFile(t, elliptic.P256())
	program(t, "fails", `echo "prime-fails: the token is not there" >&2; exit 3`)
	program(t, "silent", "")
	program(t, "endless", `while :; do echo y; done`)
	program(t, "wrong", fmt.Sprintf("[ $1 = sign ] && key=%s\n%s", other, script))
	program(t, "curve", script)
	for at, says := range map[string]string{
		"fails:x":                              "the token is not there",
		"silent:x":                             "did not print an ECDSA public key",
		"endless:x":                            "prime-endless: it printed more",
		"wrong:" + p256:                        "a key that is not the replica's",
		"curve:" + keyFile(t, elliptic.P384()): "P-256",
		"absent:x":                             "prime-absent",
		"../x:y":                               "is not a device",
		"tpmrm0":                               "/dev/tpmrm0",
	} {
		if _, err := identity.Make(t.Context(), at); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q", at, err, says)
		}
	}
}
