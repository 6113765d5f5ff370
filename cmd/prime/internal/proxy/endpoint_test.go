package proxy

import (
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

func writeFile(t *testing.T, text string, mode os.FileMode) string {
	file := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(file, []byte(text), mode))
	check(t, os.Chmod(file, mode))
	return file
}

func TestUnsafeEndpointsAreRefused(t *testing.T) {
	const local = "127.0.0.1:0"
	token := writeFile(t, testToken, 0o600)
	for e, want := range map[Endpoint]string{
		{}:                                 "either --socket or --listen",
		{Socket: "s", Listen: local}:       "either --socket or --listen",
		{Socket: token}:                    "--socket: ",
		{Listen: local}:                    "needs --token-file",
		{Listen: "7200", TokenFile: token}: "HOST:PORT",
		{Listen: ":0", TokenFile: token}:   "--tls-cert",

		{Listen: local, TokenFile: token + "x"}:                          "create one",
		{Listen: local, TokenFile: writeFile(t, "\n", 0o600)}:            "16 to 1024",
		{Listen: local, TokenFile: writeFile(t, testToken, 0o644)}:       "chmod",
		{Listen: local, TokenFile: token, TLSCert: token}:                "both",
		{Listen: local, TokenFile: token, TLSCert: token, TLSKey: token}: "PEM files",
	} {
		if _, _, err := e.Open(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", e, err, want)
		}
	}
}

func TestSocketInSharedDirectory(t *testing.T) {
	dir := t.TempDir()
	refused := func(want string) {
		t.Helper()
		_, _, err := Endpoint{Socket: filepath.Join(dir, "s")}.Open()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	check(t, os.Chmod(dir, 0o777))
	refused("chmod o-w")
	below := Endpoint{Socket: filepath.Join(dir, "new", "s")}
	if _, _, err := below.Open(); err == nil || !strings.Contains(err.Error(), "all users can rename") {
		t.Errorf("a subdirectory that any user can replace: %v", err)
	}
	check(t, os.Chmod(dir, 0o777|os.ModeSticky))
	l, _, err := below.Open()
	check(t, err)
	check(t, l.Close())
	if os.Geteuid() == 0 {
		check(t, os.Chmod(dir, 0o755))
		check(t, os.Chown(dir, 54321, -1))
		refused("user 54321")
	}
}

func TestSocketInDirectory(t *testing.T) {
	var log strings.Builder
	dir := t.TempDir()
	l, _, err := Endpoint{Socket: dir + "/", Log: slog.New(slog.NewTextHandler(&log, nil))}.Open()
	check(t, err)
	defer l.Close()
	path := filepath.Join(dir, filepath.Base(dir))
	_, err = os.Stat(path)
	check(t, err)
	if !strings.Contains(log.String(), path) {
		t.Errorf("no warning names %s: %q", path, &log)
	}
}

// TestTLSEndpoint also uses files as a Windows editor saves them.
func TestTLSEndpoint(t *testing.T) {
	save := func(text []byte) string {
		return writeFile(t, "\ufeff"+strings.ReplaceAll(string(text), "\n", "\r\n"), 0o600)
	}
	source := httptest.NewTLSServer(nil) // supplies a certificate, and a client that trusts it
	defer source.Close()
	key, err := x509.MarshalPKCS8PrivateKey(source.TLS.Certificates[0].PrivateKey)
	check(t, err)
	textfiletest.Saved(t, "token", testToken+"\n", func(data []byte) (string, error) {
		return readToken(writeFile(t, string(data), 0o600))
	})
	both := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	textfiletest.Saved(t, "certificate and key", string(both), func(data []byte) ([][]byte, error) {
		file := writeFile(t, string(data), 0o600)
		c, err := Endpoint{TLSCert: file, TLSKey: file}.readCertificate()
		if err != nil {
			return nil, err
		}
		return c.Certificates[0].Certificate, nil
	})
	l, token, err := Endpoint{Listen: "127.0.0.1:0", TokenFile: save([]byte(testToken + "\n")),
		TLSCert: save(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw})),
		TLSKey:  save(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))}.Open()
	check(t, err)
	server := &http.Server{Handler: http.NotFoundHandler()}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	r, err := source.Client().Get("https://" + l.Addr().String())
	check(t, err)
	if r.Body.Close(); r.StatusCode != http.StatusNotFound || token != testToken {
		t.Errorf("status %d, token %q", r.StatusCode, token)
	}
}
