package main

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"

	"github.com/primebft/prime/cmd/prime-etcd/internal/certs"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// tlsFlags are named as etcd's, and mean the same.
type tlsFlags struct {
	CertFile         string   `placeholder:"FILE" help:"Serve TLS with this certificate (PEM). Changed files are reloaded for new connections."`
	KeyFile          string   `placeholder:"FILE" help:"The certificate's private key (PEM)."`
	AutoTLS          bool     `name:"auto-tls" help:"Serve TLS with a self-signed certificate, kept in fixtures/client in the data directory."`
	AutoTLSYears     uint     `name:"self-signed-cert-validity" default:"1" help:"Validity of that certificate, in years."`
	TrustedCAFile    string   `name:"trusted-ca-file" placeholder:"FILE" help:"Accept only clients with a certificate from one of these CAs (PEM)."`
	ClientCertAuth   bool     `help:"Use the common name of a client's certificate as its user name."`
	CRLFile          string   `name:"client-crl-file" placeholder:"FILE" help:"Refuse the client certificates in this revocation list (DER or PEM)."`
	AllowedHostnames []string `name:"client-cert-allowed-hostname" placeholder:"HOST" help:"Accept only client certificates for one of these host names or addresses."`
	AllowedCNs       []string `name:"client-cert-allowed-cn" placeholder:"NAME" help:"Accept only client certificates with one of these common names."`
	CipherSuites     []string `placeholder:"NAME" help:"Cipher suites for TLS 1.2. Default: Go's."`
	MinVersion       string   `name:"tls-min-version" placeholder:"VERSION" help:"Lowest TLS version: TLS1.2 (default) or TLS1.3."`
	MaxVersion       string   `name:"tls-max-version" placeholder:"VERSION" help:"Highest TLS version: TLS1.2 or TLS1.3 (default)."`
}

// secure reports whether the frontend has a certificate.
func (f tlsFlags) secure() bool { return f.CertFile != "" || f.KeyFile != "" || f.AutoTLS }

// clientRule returns the first flag that is set and that restricts clients by their certificates.
func (f tlsFlags) clientRule() string {
	switch {
	case f.ClientCertAuth:
		return "--client-cert-auth"
	case f.CRLFile != "":
		return "--client-crl-file"
	case len(f.AllowedHostnames) > 0:
		return "--client-cert-allowed-hostname"
	case len(f.AllowedCNs) > 0:
		return "--client-cert-allowed-cn"
	case f.TrustedCAFile != "":
		return "--trusted-ca-file"
	}
	return ""
}

// options checks the flags, and refuses any that would have no effect. It reads no file.
func (f tlsFlags) options() (o certs.Options, err error) {
	o = certs.Options{CertFile: f.CertFile, KeyFile: f.KeyFile, CAFile: f.TrustedCAFile, CRLFile: f.CRLFile,
		Hostnames: trimmed(f.AllowedHostnames)}
	for _, name := range f.AllowedCNs { // an empty item would admit certificates without a common name
		if name = strings.TrimSpace(name); name != "" {
			o.CommonNames = append(o.CommonNames, name)
		}
	}
	var p problems
	wanted := f.secure() || f.clientRule() != "" || len(f.CipherSuites) > 0 || f.MinVersion+f.MaxVersion != ""
	switch {
	case f.AutoTLS && f.CertFile+f.KeyFile != "":
		p.add("--auto-tls, --cert-file: specify only one of them")
	case f.AutoTLS && (f.AutoTLSYears < 1 || f.AutoTLSYears > 100):
		p.add("--self-signed-cert-validity: must be from 1 to 100 years")
	case wanted && !f.AutoTLS && (f.CertFile == "" || f.KeyFile == ""):
		p.add("--cert-file, --key-file: TLS requires both; specify them, or remove the other TLS settings")
	}
	if f.clientRule() != "" && f.TrustedCAFile == "" {
		p.add("%s: requires --trusted-ca-file", f.clientRule())
	}
	if o.MinVersion, err = tlsutil.GetTLSVersion(f.MinVersion); err != nil {
		p.add("--tls-min-version %q: must be TLS1.2 or TLS1.3", f.MinVersion)
	}
	if o.MaxVersion, err = tlsutil.GetTLSVersion(f.MaxVersion); err != nil {
		p.add("--tls-max-version %q: must be TLS1.2 or TLS1.3", f.MaxVersion)
	}
	if o.MaxVersion != 0 && o.MinVersion > o.MaxVersion {
		p.add("--tls-min-version: must not be higher than --tls-max-version")
	}
	if len(f.CipherSuites) == 0 {
		return o, p.err()
	}
	if o.MinVersion == tls.VersionTLS13 {
		p.add("--cipher-suites: the suites of TLS 1.3 cannot be chosen; remove it, or allow TLS1.2")
	}
	if o.CipherSuites, err = tlsutil.GetCipherSuites(trimmed(f.CipherSuites)); err != nil {
		p.add("--cipher-suites: %v; use names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", err)
	}
	return o, p.err()
}

// checkEndpoints refuses TLS settings that no endpoint would use, and warns of each client endpoint without them.
func (f tlsFlags) checkEndpoints(log *slog.Logger, all []endpoint) error {
	used := func(e endpoint) bool { return e.TLS && (e.forClients() || f.clientRule() == "") }
	if f.secure() && !slices.ContainsFunc(all, used) {
		return usage("--listen-client-urls: no URL uses TLS, so the TLS settings would be ignored; use https:// or " +
			"unixs://, or remove the settings")
	}
	for _, e := range all {
		if f.secure() && e.forClients() && e.Plain {
			log.Warn("this address accepts clients without TLS and without a certificate", "at", e.address)
		}
	}
	return nil
}

// selfSigned returns the files of --auto-tls, which it creates if they do not exist.
func (f tlsFlags) selfSigned(dataDir string, all []endpoint) (certFile, keyFile string, err error) {
	dir := filepath.Join(dataDir, "fixtures", "client") // as in etcd
	certFile, keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	hasCert, certErr := vfs.Exists(certFile)
	hasKey, keyErr := vfs.Exists(keyFile)
	if err = cmp.Or(certErr, keyErr, vfs.MkdirAll(dir, 0o700)); err == nil && !(hasCert && hasKey) {
		err = f.createCertificate(certFile, keyFile, all)
	}
	if err != nil {
		return "", "", usage("--auto-tls: %v; make the data directory writable, or use --cert-file", err)
	}
	return certFile, keyFile, nil
}

// createCertificate writes a self-signed certificate for the TLS endpoints. etcd's function for that would bypass vfs.
func (f tlsFlags) createCertificate(certFile, keyFile string, all []endpoint) error {
	c := &x509.Certificate{Subject: pkix.Name{Organization: []string{"etcd"}}, NotBefore: time.Now(),
		NotAfter: time.Now().AddDate(0, 0, 365*int(f.AutoTLSYears)), BasicConstraintsValid: true, IsCA: true,
		KeyUsage:    x509.KeyUsageKeyEncipherment | x509.KeyUsageDigitalSignature | x509.KeyUsageCRLSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, e := range all {
		switch host, _, _ := net.SplitHostPort(e.address); {
		case !e.TLS || e.network != "tcp":
		case net.ParseIP(host) != nil:
			c.IPAddresses = append(c.IPAddresses, net.ParseIP(host))
		default:
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	if err != nil {
		return err
	}
	cert, certErr := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	der, keyErr := x509.MarshalECPrivateKey(key)
	if err := cmp.Or(certErr, keyErr, vfs.RemoveAll(certFile), vfs.RemoveAll(keyFile)); err != nil {
		return err
	}
	return cmp.Or(fsutil.WriteNew(keyFile, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600),
		fsutil.WriteNew(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o644))
}
