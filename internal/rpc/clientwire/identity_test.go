package clientwire

import (
	"crypto/ed25519"
	"crypto/x509"
	"testing"
)

// There are more keys than cache entries, so some keys share an entry.
func TestCertificateHasItsOwnKey(t *testing.T) {
	for range len(recentCertificates) + 1 {
		public, private, _ := ed25519.GenerateKey(nil)
		for range 2 {
			cert, err := Certificate(private)
			if err != nil {
				t.Fatal(err)
			}
			parsed, err := x509.ParseCertificate(cert.Certificate[0])
			if err != nil || !public.Equal(parsed.PublicKey) || !private.Equal(cert.PrivateKey) {
				t.Fatalf("the certificate is not that of the key %x: %v", public, err)
			}
		}
	}
}
