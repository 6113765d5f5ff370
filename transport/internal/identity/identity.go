// Package identity is how two ends of a connection know each other: TLS 1.3 in which each proves to hold an
// Ed25519 key that the other expects, and a secret that only the owners of two such keys can compute.
package identity

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"time"
)

// ForeignKey refuses a peer that proves to hold a key, but not the right one. Want is nil if there is more than
// one that would be.
type ForeignKey struct{ Got, Want ed25519.PublicKey }

func (e ForeignKey) Error() string {
	if e.Want == nil {
		return fmt.Sprintf("it has key %s, which belongs to no replica", Short(e.Got))
	}
	return fmt.Sprintf("it has key %s, the configuration says %s", Short(e.Got), Short(e.Want))
}

// Short is the first eight bytes of a key or digest in hex, for people.
func Short(b []byte) string { return hex.EncodeToString(b[:min(8, len(b))]) }

// Certificate wraps the owner's key so that TLS can carry it. Nothing in it is believed but the key, so it has
// no names and never expires: whoever has a wrong clock still connects.
func Certificate(key ed25519.PrivateKey) (tls.Certificate, error) {
	template := x509.Certificate{
		SerialNumber: big.NewInt(1),
		NotBefore:    time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("transport: making the certificate: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

// Config is what both ends of a connection have in common.
func Config(cert tls.Certificate) *tls.Config {
	return &tls.Config{
		Certificates:                []tls.Certificate{cert},
		MinVersion:                  tls.VersionTLS13,
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	}
}

// Dial accepts exactly one key, and a peer that speaks the first of some protocols. Verification by certificate
// authorities is off because there are none.
func Dial(cert tls.Certificate, want ed25519.PublicKey, protocols ...string) *tls.Config {
	c := Config(cert)
	c.NextProtos = protocols
	c.InsecureSkipVerify = true // the key itself is compared
	c.VerifyPeerCertificate = func(raw [][]byte, _ [][]*x509.Certificate) error {
		got, err := keyOf(raw)
		if err == nil && !bytes.Equal(got, want) {
			err = ForeignKey{got, want}
		}
		return err
	}
	c.VerifyConnection = speaks(protocols[0])
	return c
}

// Accept accepts the keys that known reports, of peers that speak a protocol. The handshake proves that the
// peer holds its key.
func Accept(cert tls.Certificate, protocol string, known func(ed25519.PublicKey) bool) *tls.Config {
	c := Config(cert)
	c.NextProtos = []string{protocol}
	c.ClientAuth = tls.RequireAnyClientCert
	c.VerifyPeerCertificate = func(raw [][]byte, _ [][]*x509.Certificate) error {
		got, err := keyOf(raw)
		if err == nil && !known(got) {
			err = ForeignKey{Got: got}
		}
		return err
	}
	c.VerifyConnection = speaks(protocol)
	return c
}

// speaks refuses a peer that does not take part in choosing a protocol.
func speaks(protocol string) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		if s.NegotiatedProtocol != protocol {
			return fmt.Errorf("it did not negotiate the protocol %s", protocol)
		}
		return nil
	}
}

// keyOf is the public key in a peer's certificate chain, which has to be a single certificate.
func keyOf(raw [][]byte) (ed25519.PublicKey, error) {
	if len(raw) != 1 {
		return nil, errors.New("it sent a chain of certificates instead of one")
	}
	cert, err := x509.ParseCertificate(raw[0])
	if err != nil {
		return nil, fmt.Errorf("its certificate: %w", err)
	}
	key, ok := cert.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("its key is not an Ed25519 key")
	}
	return key, nil
}
