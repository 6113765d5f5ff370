package config_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

// A public file in the place of a private key needs neither chmod nor a new key.
func TestReadKeyNamesAPublicKey(t *testing.T) {
	t.Parallel()
	public := make(ed25519.PublicKey, ed25519.PublicKeySize)
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		hex.EncodeToString(public) + "\n":                                      "format of a public key",
		string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})): "format of a public key",
		"quorum = 1\n": "not an Ed25519 private key",
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := config.ReadKey(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
