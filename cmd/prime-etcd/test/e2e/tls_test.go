package e2e

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/ports"
)

// certify writes a certificate that is its own authority, and its key. It returns a client that has and trusts it.
func certify(t *testing.T, certFile, keyFile string) *tls.Config {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true}
	der := must(x509.CreateCertificate(rand.Reader, template, template, public, key))
	for file, block := range map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: der},
		keyFile: {Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}} {
		check(t, os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
	}
	trusted := x509.NewCertPool()
	trusted.AddCert(must(x509.ParseCertificate(der)))
	return &tls.Config{RootCAs: trusted, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
}

// TestCertificates: a front asks for certificates, takes new files without a restart, and outlasts wrong ones. Its
// port for metrics asks for none.
func TestCertificates(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "front.crt"), filepath.Join(dir, "front.pem")
	first, metrics := certify(t, cert, key), fmt.Sprint("127.0.0.1:", must(ports.Reserve(1)))
	c := testcluster.Start(t, testcluster.Options{ServeFlags: []string{"--cert-file", cert, "--key-file", key,
		"--trusted-ca-file", cert, "--client-cert-auth", "--listen-metrics", metrics}})
	ctx := testcluster.Within(t)
	must(testcluster.ClientWith(t, clientv3.Config{Endpoints: c.Endpoints(), TLS: first.Clone()}).Put(ctx, "k", "v"))
	check(t, wait.Poll(ctx, func() error { return testcluster.Healthy(ctx, "http://"+metrics) }))
	served := func(who string, client *tls.Config, want bool) {
		t.Helper()
		transport := &http.Transport{TLSClientConfig: client, DisableKeepAlives: true}
		response, err := transport.RoundTrip(must(http.NewRequestWithContext(ctx, "GET", c.Fronts[0].URL+"/livez", nil)))
		if err == nil {
			response.Body.Close()
		}
		if want != (err == nil) {
			t.Errorf("%s: %v", who, err)
		}
	}
	served("a client without a certificate", &tls.Config{RootCAs: first.RootCAs}, false)
	check(t, os.WriteFile(key, []byte("half written"), 0o600))
	served("while the key is wrong", first, true)
	second := certify(t, cert, key)
	served("a client with the new certificate", second, true)
	served("a client of the old authority", &tls.Config{RootCAs: second.RootCAs, Certificates: first.Certificates}, false)
}
