// Package certs builds the TLS configuration of a frontend from files, and reloads them for each new connection. Its
// errors name the flags of prime-etcd serve.
package certs

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Options are the settings of TLS. Only CertFile and KeyFile are required.
type Options struct {
	CertFile, KeyFile string
	CAFile            string // clients need a certificate from one of these authorities

	// These restrict client certificates further, and need CAFile.
	CRLFile                string
	Hostnames, CommonNames []string

	CipherSuites           []uint16
	MinVersion, MaxVersion uint16 // 0: TLS 1.2, and the highest

	// Renew replaces CertFile and KeyFile when the certificate has expired. If it is nil, a warning is logged instead.
	Renew func() error
}

// Files follows the files of TLS. It compares their text, because a file that is swapped may have any timestamp.
type Files struct {
	o       Options
	log     *slog.Logger
	revoked revocations

	mu     sync.Mutex
	texts  [][]byte    // from which config was made
	config *tls.Config // the last that was valid
	fault  string      // that was logged last
}

// Load reads and checks the files.
func Load(o Options, log *slog.Logger) (*Files, error) {
	f := &Files{o: o, log: log, revoked: revocations{file: o.CRLFile}}
	if err := errors.Join(f.reload(), f.revoked.check(nil)); err != nil {
		return nil, err
	}
	if time.Now().After(f.config.Certificates[0].Leaf.NotAfter) {
		f.current() // renews it, or warns
	}
	return f, nil
}

// Config returns the configuration of a server.
func (f *Files) Config() *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return f.current(), nil }}
}

// Expiry returns the time at which the certificate for new connections expires.
func (f *Files) Expiry() time.Time { return f.current().Certificates[0].Leaf.NotAfter }

// current is for a new connection. While files are half replaced, the last valid ones stay in use.
func (f *Files) current() *tls.Config {
	f.mu.Lock()
	defer f.mu.Unlock()
	warning, err := "cannot reload the certificates; keeping the previous ones", f.reload()
	if expiry := f.config.Certificates[0].Leaf.NotAfter; time.Now().After(expiry) {
		warning, err = "the certificate has expired", errors.Join(err, f.renew(expiry))
	}
	if err == nil {
		f.fault = ""
	} else if err.Error() != f.fault {
		f.fault = err.Error()
		f.log.Warn(warning, "why", err)
	}
	return f.config
}

// renew replaces the expired certificate if the options allow that.
func (f *Files) renew(expiry time.Time) error {
	if f.o.Renew == nil {
		return fmt.Errorf("--cert-file %s: valid until %s; replace it", f.o.CertFile, expiry.Format(time.RFC3339))
	}
	if err := f.o.Renew(); err != nil {
		return err
	}
	f.log.Warn("replaced the expired self-signed certificate; give the new one to clients that verify it",
		"file", f.o.CertFile)
	return f.reload()
}

func read(flag, file string, limit int64) ([]byte, error) {
	text, err := fsutil.ReadUpTo(file, limit)
	if vfs.IsTooLarge(err) {
		return nil, fmt.Errorf("%s %s: %s; check that it is the right file", flag, file, fsutil.Reason(err))
	} else if err != nil {
		return nil, fmt.Errorf("%s %s: %s; specify a file that this user can read", flag, file, fsutil.Reason(err))
	}
	return text, nil
}

// reload reads the files, and takes them if they have changed and are valid.
func (f *Files) reload() error {
	files := [][2]string{{"--cert-file", f.o.CertFile}, {"--key-file", f.o.KeyFile}}
	if f.o.CAFile != "" {
		files = append(files, [2]string{"--trusted-ca-file", f.o.CAFile})
	}
	texts, unreadable := make([][]byte, len(files)), make([]error, len(files))
	for i, file := range files {
		texts[i], unreadable[i] = read(file[0], file[1], vfs.MaxFile)
	}
	if err := errors.Join(unreadable...); err != nil {
		return err
	}
	if slices.EqualFunc(texts, f.texts, bytes.Equal) {
		return nil
	}
	pair, badPair := f.o.keyPair(texts[0], texts[1])
	var badCA error
	config := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: max(f.o.MinVersion, tls.VersionTLS12),
		MaxVersion: f.o.MaxVersion, CipherSuites: f.o.CipherSuites}
	if f.o.CAFile != "" {
		config.ClientAuth = tls.RequireAndVerifyClientCert
		config.VerifyConnection = f.verifyClient // unlike VerifyPeerCertificate, it also sees resumed sessions
		config.ClientCAs, badCA = f.o.authorities(texts[2])
	}
	if err := errors.Join(badPair, badCA); err != nil {
		return err
	}
	if f.config != nil {
		f.log.Info("reloaded the certificates for new connections")
	}
	f.texts, f.config = texts, config
	return nil
}

// verifyClient applies the rules that a certificate from a trusted authority must also meet.
func (f *Files) verifyClient(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return errors.New("the client has no certificate")
	}
	leaf := state.PeerCertificates[0]
	if names := f.o.CommonNames; len(names) > 0 && !slices.Contains(names, leaf.Subject.CommonName) {
		return fmt.Errorf("the common name %q is not in --client-cert-allowed-cn", leaf.Subject.CommonName)
	}
	valid := func(host string) bool { return leaf.VerifyHostname(host) == nil }
	if len(f.o.Hostnames) > 0 && !slices.ContainsFunc(f.o.Hostnames, valid) {
		return fmt.Errorf("the certificate of %q has no name in --client-cert-allowed-hostname", leaf.Subject)
	}
	return f.revoked.check(state.PeerCertificates)
}
