package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/sys/fsutil"
)

// tlsFlags are named as etcd's, and mean the same.
type tlsFlags struct {
	CertFile       string `placeholder:"FILE" help:"Serve TLS with this certificate (PEM). Changed files are reloaded for new connections."`
	KeyFile        string `placeholder:"FILE" help:"The certificate's private key (PEM)."`
	TrustedCAFile  string `name:"trusted-ca-file" placeholder:"FILE" help:"Accept only clients with a certificate from one of these CAs (PEM)."`
	ClientCertAuth bool   `help:"Use the common name of a client's certificate as its user name."`
}

// config is TLS as the flags say; nil if they ask for none.
func (f tlsFlags) config(log *slog.Logger) (*tls.Config, error) {
	switch {
	case f == tlsFlags{}:
		return nil, nil
	case f.CertFile == "" || f.KeyFile == "":
		return nil, usage("--cert-file, --key-file: TLS requires both")
	case f.ClientCertAuth && f.TrustedCAFile == "":
		return nil, usage("--client-cert-auth: requires --trusted-ca-file")
	}
	c := &certificates{flags: f, log: log}
	if err := c.reload(); err != nil {
		return nil, err
	}
	outer := c.config.Clone()
	outer.GetConfigForClient = c.current
	return outer, nil
}

// certificates follows the files of TLS. It compares their text, because times say nothing of files that are swapped.
type certificates struct {
	flags tlsFlags
	log   *slog.Logger

	mu     sync.Mutex
	texts  [][]byte    // from which config was made
	config *tls.Config // the last that was right
	fault  string      // that was logged last
}

// current is for a new connection. While files are half replaced, the last right ones go on.
func (c *certificates) current(*tls.ClientHelloInfo) (*tls.Config, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.reload(); err == nil {
		c.fault = ""
	} else if err.Error() != c.fault {
		c.fault = err.Error()
		c.log.Warn("cannot reload the certificates; keeping the previous ones", "why", err)
	}
	return c.config, nil
}

// reload reads the files, and takes them if they have changed and are right.
func (c *certificates) reload() error {
	var texts [][]byte
	for _, file := range [][2]string{{"--cert-file", c.flags.CertFile}, {"--key-file", c.flags.KeyFile},
		{"--trusted-ca-file", c.flags.TrustedCAFile}} {
		if file[1] == "" {
			continue
		}
		text, err := os.ReadFile(file[1])
		if err != nil {
			return usage("%s %s: %s; specify a file that this user can read", file[0], file[1], fsutil.Reason(err))
		}
		texts = append(texts, text)
	}
	if slices.EqualFunc(texts, c.texts, bytes.Equal) {
		return nil
	}
	pair, err := tls.X509KeyPair(texts[0], texts[1])
	if err != nil {
		return usage("--cert-file, --key-file: %v; specify a certificate and its private key in PEM format", err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"}}
	if c.flags.TrustedCAFile != "" {
		config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
		if !config.ClientCAs.AppendCertsFromPEM(texts[2]) {
			return usage("--trusted-ca-file %s: no certificate found; specify CA certificates in PEM format",
				c.flags.TrustedCAFile)
		}
	}
	if c.config != nil {
		c.log.Info("reloaded the certificates for new connections")
	}
	c.texts, c.config = texts, config
	return nil
}
