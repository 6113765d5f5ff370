package certs

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log/slog"
	"math/big"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var key = ed25519.NewKeyFromSeed(make([]byte, 32))

// authority is a CA, whose certificate is also the server's.
type authority struct {
	*x509.Certificate
	t *testing.T
}

func (a authority) write(file string, text []byte) {
	if err := os.WriteFile(file, text, 0o600); err != nil {
		a.t.Fatal(err)
	}
}

func inPEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func newAuthority(t *testing.T) (authority, Options) {
	t.Chdir(t.TempDir())
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "CA"}, NotAfter: time.Now().Add(time.Hour), IsCA: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, DNSNames: []string{"front"}}
	a := authority{must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)))), t}
	a.write("crt", inPEM("CERTIFICATE", a.Raw))
	a.write("key", inPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))))
	return a, Options{CertFile: "crt", KeyFile: "key", CAFile: "crt"}
}

func (a authority) client(name string, serial int64) *tls.Config {
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name + ".example"},
		SerialNumber: big.NewInt(serial), NotAfter: a.NotAfter}
	der := must(x509.CreateCertificate(rand.Reader, leaf, a.Certificate, key.Public(), key))
	roots := x509.NewCertPool()
	roots.AddCert(a.Certificate)
	return &tls.Config{RootCAs: roots, ServerName: "front", ClientSessionCache: tls.NewLRUClientSessionCache(1),
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
}

func (a authority) revoke(serial int64) []byte {
	entry := x509.RevocationListEntry{SerialNumber: big.NewInt(serial), RevocationTime: time.Now()}
	return must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1),
		RevokedCertificateEntries: []x509.RevocationListEntry{entry}}, a.Certificate, key))
}

// connect checks that the server refuses the client with these words, or accepts it if there are none.
func connect(t *testing.T, server, client *tls.Config, words string) tls.ConnectionState {
	t.Helper()
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	c := tls.Client(must(net.Dial("tcp", l.Addr().String())), client)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer c.Close()
		io.Copy(io.Discard, c) // which receives the session ticket
	}()
	s := tls.Server(must(l.Accept()), server)
	err := s.Handshake()
	s.Close()
	<-done
	if (err == nil) != (words == "") || err != nil && !strings.Contains(err.Error(), words) {
		t.Errorf("%v; want %q", err, words)
	}
	return s.ConnectionState()
}

func load(o Options) *tls.Config { return must(Load(o, slog.New(slog.DiscardHandler))).Config() }

func TestRevocation(t *testing.T) {
	a, o := newAuthority(t)
	o.CRLFile = "crl"
	if _, err := Load(o, slog.Default()); err == nil {
		t.Error("a missing list is accepted")
	}
	a.write("crl", a.revoke(1))
	server, ada, bob := load(o), a.client("ada", 1), a.client("bob", 2)
	connect(t, server, ada, "revoked")
	connect(t, server, bob, "")
	if !connect(t, server, bob, "").DidResume {
		t.Error("the session is not resumed")
	}
	a.write("key", []byte("half written")) // does not hold the new list back
	both := append(inPEM("X509 CRL", a.revoke(1)), inPEM("X509 CRL", a.revoke(2))...)
	a.write("crl", both)
	connect(t, server, bob, "revoked")
	connect(t, server, a.client("eve", 3), "")
	for _, damaged := range [][]byte{nil, both[:len(both)-40], append(a.revoke(1), a.revoke(2)...)} {
		a.write("crl", damaged)
		connect(t, server, a.client("eve", 3), "--client-crl-file")
	}
}

// A shell may append a list in another encoding than that of the file. Its revocations must not be skipped.
func TestSavedLists(t *testing.T) {
	a, _ := newAuthority(t)
	first, second := string(inPEM("X509 CRL", a.revoke(1))), string(inPEM("X509 CRL", a.revoke(2)))
	textfiletest.Saved(t, "revocation lists", first+second, parseLists)
	utf16 := func(ascii string) string { return strings.Join(strings.Split(ascii, ""), "\x00") + "\x00" }
	const mark = "\xff\xfe"
	for i, text := range []string{first + mark + utf16(second), first + utf16(second), mark + utf16(first) + second} {
		if serials, err := parseLists([]byte(text)); err == nil || !strings.Contains(err.Error(), "UTF-8") {
			t.Errorf("case %d: %v are revoked; error: %v", i, serials, err)
		}
	}
	withDER := mark + utf16(first) + string(a.revoke(2))
	if serials, err := parseLists([]byte(withDER)); err == nil || !strings.Contains(err.Error(), "DER") {
		t.Errorf("DER after UTF-16: %v are revoked; error: %v", serials, err)
	}
	if serials, err := parseLists([]byte(mark + utf16(first) + mark + utf16(second))); len(serials) != 2 {
		t.Errorf("two lists in UTF-16: %v are revoked; error: %v", serials, err)
	}
}

func TestAllowedNames(t *testing.T) {
	a, o := newAuthority(t)
	o.CommonNames, o.Hostnames = []string{"ada", "bob"}, []string{"ada.example", "eve.example"}
	connect(t, load(o), a.client("ada", 1), "")
	connect(t, load(o), a.client("bob", 2), "allowed-hostname")
	connect(t, load(o), a.client("eve", 3), "allowed-cn")
}

func TestVersionsAndCipherSuites(t *testing.T) {
	a, o := newAuthority(t)
	const suite = tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384
	o.MaxVersion, o.CipherSuites = tls.VersionTLS12, []uint16{suite}
	if got := connect(t, load(o), a.client("ada", 1), "").CipherSuite; got != suite {
		t.Error(tls.CipherSuiteName(got))
	}
	old := a.client("ada", 1)
	old.MaxVersion, o.MinVersion, o.MaxVersion = tls.VersionTLS12, tls.VersionTLS13, 0
	connect(t, load(o), old, "unsupported versions")
	if expiry := must(Load(o, slog.Default())).Expiry(); !expiry.Equal(a.NotAfter) {
		t.Error(expiry)
	}
}

func TestNoBlockIsSkipped(t *testing.T) {
	a, o := newAuthority(t)
	good, private := string(inPEM("CERTIFICATE", a.Raw)), string(must(os.ReadFile("key")))
	for _, test := range []struct{ extra, refusal string }{
		{good[:len(good)-40], "damaged"},
		{good[40:], "damaged"},
		{strings.Replace(good, "\n", "\n!", 1), "damaged"},
		{"  " + good, "damaged"},
		{string(a.Raw), "DER"},
		{string(inPEM("CERTIFICATE", a.Raw[:50])), "PEM block 2"},
		{string(inPEM("TRUSTED CERTIFICATE", a.Raw)), "not supported"},
		{string(inPEM("X509 CRL", a.revoke(1))), "--client-crl-file"},
	} {
		a.write("crt", []byte(good+test.extra))
		if _, err := Load(o, slog.Default()); err == nil || strings.Count(err.Error(), test.refusal) != 2 {
			t.Errorf("%q: %v; want %q for the certificate and for the authorities", test.extra, err, test.refusal)
		}
	}
	textfiletest.Saved(t, "certificates and key", good+good+private, func(data []byte) (string, error) {
		b, err := readBundle("--cert-file", "crt", data)
		if err != nil {
			return "", err
		}
		return b.text.String(), nil
	})
	saved := "\ufeff" + strings.ReplaceAll(strings.TrimSpace(good), "\n", "\r\n")
	a.write("crt", []byte(saved+saved+"\nsubject=CA\n# -----BEGIN CERTIFICATE-----\n"+private))
	if chain := connect(t, load(o), a.client("ada", 1), ""); len(chain.VerifiedChains) == 0 {
		t.Error("the client is not verified")
	}
	if n := len(must(Load(o, slog.Default())).current().Certificates[0].Certificate); n != 2 {
		t.Errorf("%d of 2 certificates are served", n)
	}
	a.write("key", []byte(private+private))
	if _, err := Load(o, slog.Default()); err == nil {
		t.Error("a second key is accepted")
	}
}
