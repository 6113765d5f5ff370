package main

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/sqlite"
	"github.com/primebft/prime/sqlite/examples/ca"
)

func newApp(_ int, dir string) (app.Application, error) {
	db, err := sqlite.Open(filepath.Join(dir, "ca.db"), ca.Rules())
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}

// user runs commands with one client key.
type user struct {
	*testing.T
	cfg client.Config
}

func (u user) try(command string) (string, error) {
	ctx, cancel := context.WithTimeout(u.Context(), 5*time.Minute)
	defer cancel()
	var out strings.Builder
	err := run(ctx, u.cfg, strings.Fields(command), &out)
	return out.String(), err
}

func (u user) do(command string) string {
	u.Helper()
	out, err := u.try(command)
	if err != nil {
		u.Fatalf("%s: %v", command, err)
	}
	return out
}

func (u user) fails(command, message string) {
	u.Helper()
	if out, err := u.try(command); err == nil || !strings.Contains(err.Error(), message) {
		u.Errorf("%s: got %q, %v; want the error %q", command, out, err, message)
	}
}

// start runs a command until the test ends, and returns a function that checks its next lines.
func (u user) start(command string) (expect func(lines ...string)) {
	from, to := io.Pipe()
	var running sync.WaitGroup
	running.Go(func() {
		err := run(u.Context(), u.cfg, strings.Fields(command), to)
		if u.Context().Err() == nil {
			u.Errorf("%s has ended: %v", command, err)
		}
		_ = to.Close()
	})
	u.Cleanup(func() { _ = from.Close(); running.Wait() })
	in := bufio.NewScanner(from)
	return func(lines ...string) {
		u.Helper()
		defer time.AfterFunc(5*time.Minute, func() { to.CloseWithError(errors.New("timeout")) }).Stop()
		for _, want := range lines {
			if !in.Scan() || in.Text() != want {
				u.Fatalf("%s: got %q, %v; want %q", command, in.Text(), in.Err(), want)
			}
		}
	}
}

func parse[T any](t *testing.T, text string, parser func([]byte) (T, error)) T {
	t.Helper()
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		t.Fatalf("got %q, want PEM", text)
	}
	parsed, err := parser(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	vtime.TestOn(t, vtime.NewNetwork(), testCommands)
}

func testCommands(t *testing.T) {
	c := primetest.New(t, newApp)
	newUser := func() user { return user{t, client.FromCluster(c.Config(), c.ClientKey())} }
	issuer, alice, bob := newUser(), newUser(), newUser()
	rootText := issuer.do("root root.key example.com")
	if err := os.WriteFile("root.crt", []byte(rootText), 0o600); err != nil {
		t.Fatal(err)
	}
	bob.fails("root b.key ..", "pass a domain")
	bob.fails("sign root.crt root.key", "belongs to other keys")
	bob.fails("request root.key b.key b.example.com 1h", "is no root certificate")
	bob.fails("request root.crt b.key b.example.com 1s", "request 1 has expired")
	issuer.start("sign root.crt root.key")
	issuer.start("sign root.crt root.key") // a standby must not disturb the first
	events := alice.start("watch")

	cert := parse(t, alice.do("request root.crt a.key a.example.com 30s"), x509.ParseCertificate)
	root, roots := parse(t, rootText, x509.ParseCertificate), x509.NewCertPool()
	roots.AddCert(root)
	if _, err := cert.Verify(x509.VerifyOptions{DNSName: "a.example.com", Roots: roots}); err != nil || cert.IsCA {
		t.Errorf("got %v, and IsCA = %v", err, cert.IsCA)
	}
	events("1: 2 a.example.com pending", "2: 2 a.example.com valid")
	bob.fails("request root.crt b.key a.example.com 1h", "another owner")
	bob.fails("request root.crt b.key notexample.com 1h", "request 3 was declined")
	bob.fails("revoke 2", "not found")

	alice.fails("revoke 2 key-compromise", "invalid request")
	c.Reconfigure(config.Edits{Settings: []string{"application_version=1"}})
	alice.do("revoke 2 key-compromise")
	events("3: 2 a.example.com revoked")
	want := "2 a.example.com revoked (key-compromise) until " + cert.NotAfter.Format(time.RFC3339) + "\n"
	if got := alice.do("list"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	crl := parse(t, issuer.do("crl root.crt root.key"), x509.ParseRevocationList)
	if e := crl.RevokedCertificateEntries; crl.CheckSignatureFrom(root) != nil || len(e) != 2 ||
		e[0].SerialNumber.Cmp(cert.SerialNumber) != 0 || e[0].ReasonCode != 1 {
		t.Errorf("got the revocation list %+v", e)
	}

	c.Kill(4)
	events("4: 2 a.example.com expired") // by a tick: no client submits
	if late := time.Since(cert.NotAfter); late < time.Second || late > 13*time.Second {
		t.Errorf("the event came %s after the certificate's last second", late)
	}
}
