package tpm

import (
	"crypto/ecdsa"
	"crypto/sha256"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"

	"github.com/primebft/prime/internal/crypto/identity/tpm/tpmtest"
)

// signs demands that a key signs, more often than the TPM has room for keys.
func signs(t *testing.T, path string, public *ecdsa.PublicKey, wrapped []byte) {
	t.Helper()
	for range 5 {
		b, err := Sign(t.Context(), path, wrapped, []byte("a statement"))
		if err != nil {
			t.Fatal(err)
		}
		digest := sha256.Sum256([]byte("a statement"))
		if !ecdsa.Verify(public, digest[:], new(big.Int).SetBytes(b[:32]), new(big.Int).SetBytes(b[32:])) {
			t.Fatal("the signature is wrong")
		}
	}
}

// TestKey: a key signs in the TPM that has made it, and in no other one.
func TestKey(t *testing.T) {
	t.Parallel()
	path := tpmtest.Start(t)
	public, wrapped, err := Make(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	signs(t, path, public, wrapped)
	other := tpmtest.Start(t)
	if _, err := Sign(t.Context(), other, wrapped, []byte("x")); err == nil ||
		!strings.Contains(err.Error(), "--replace-replica") {
		t.Errorf("another TPM: %v", err)
	}
	if _, err := Sign(t.Context(), path, wrapped[1:], []byte("x")); err == nil ||
		!strings.Contains(err.Error(), "restore the file") {
		t.Errorf("a broken file: %v", err)
	}
}

// TestOwnerPassword: where the owner of the TPM has a password, keys are made under the root key that
// administrators leave for that; without one the error says what to do.
func TestOwnerPassword(t *testing.T) {
	t.Parallel()
	path := tpmtest.Start(t)
	password := tpm2.TPM2BAuth{Buffer: []byte("secret")}
	owner := tpm2.AuthHandle{Handle: tpm2.TPMRHOwner, Auth: tpm2.PasswordAuth(password.Buffer)}
	var root tpm2.NamedHandle
	err := with(t.Context(), path, func(tpm transport.TPM) (err error) {
		if root, err = parentOf(tpm, tpm2.TPMRHOwner); err != nil {
			return err
		}
		_, err = tpm2.HierarchyChangeAuth{AuthHandle: tpm2.TPMRHOwner, NewAuth: password}.Execute(tpm)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := Make(t.Context(), path); err == nil || !strings.Contains(err.Error(), "0x81000001") {
		t.Errorf("without a root key: %v", err)
	}
	err = with(t.Context(), path, func(tpm transport.TPM) error {
		_, err := tpm2.EvictControl{Auth: owner, ObjectHandle: &root, PersistentHandle: storage}.Execute(tpm)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	public, wrapped, err := Make(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	signs(t, path, public, wrapped)
}

// TestNoTPM: what is not a TPM is named, with a remedy, and holds up nobody.
func TestNoTPM(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "tpm")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	file, socket := filepath.Join(dir, "file"), filepath.Join(dir, "socket")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			_, _ = conn.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
			conn.Close()
		}
	}()
	for path, says := range map[string]string{filepath.Join(dir, "none"): "no such device", file: "/dev/tpmrm0",
		socket: "TPM"} {
		if _, _, err := Make(t.Context(), path); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q", path, err, says)
		}
	}
}
