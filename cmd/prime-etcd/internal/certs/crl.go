package certs

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
)

// maxCRL is the size limit of a revocation list, in bytes: more than a million certificates.
const maxCRL = 64 << 20

// revocations follows a file of certificate revocation lists. As in etcd, the file is trusted without checking its
// signature, and a serial number is revoked for every issuer.
type revocations struct {
	file string // empty: nothing is revoked

	mu      sync.Mutex
	text    []byte
	serials map[string]bool // parsed from text
}

// check returns an error if one of the certificates is revoked. It also does if the file cannot be read, because the
// previous list may lack a revocation.
func (r *revocations) check(certificates []*x509.Certificate) error {
	if r.file == "" {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	text, err := read("--client-crl-file", r.file, maxCRL)
	if err != nil {
		return err
	}
	if r.serials == nil || !bytes.Equal(text, r.text) {
		serials, err := parseLists(text)
		if err != nil {
			return fmt.Errorf("--client-crl-file %s: %w; specify a revocation list in DER or PEM format", r.file, err)
		}
		r.text, r.serials = text, serials
	}
	for _, c := range certificates {
		if r.serials[c.SerialNumber.String()] {
			return fmt.Errorf("the certificate of %q with serial number %x is revoked", c.Subject, c.SerialNumber)
		}
	}
	return nil
}

// parseLists returns the serial numbers in one list in DER format, or in several in PEM format.
func parseLists(text []byte) (map[string]bool, error) {
	blocks, err := decodePEM(text)
	if err != nil {
		return nil, err
	}
	var lists [][]byte
	for _, block := range blocks {
		lists = append(lists, block.Bytes)
	}
	if len(lists) == 0 {
		lists = [][]byte{text}
	}
	serials := map[string]bool{}
	for _, der := range lists {
		list, err := x509.ParseRevocationList(der)
		if err != nil {
			return nil, err
		}
		if len(list.Raw) != len(der) {
			return nil, errors.New("data follows the list")
		}
		for _, entry := range list.RevokedCertificateEntries {
			serials[entry.SerialNumber.String()] = true
		}
	}
	return serials, nil
}
