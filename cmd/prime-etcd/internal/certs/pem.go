package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/primebft/prime/internal/sys/textfile"
)

// decodePEM returns all blocks of a file. Unlike pem.Decode, it fails instead of skipping a damaged block. The file may
// be a concatenation of files that have byte order marks or lack their last line break.
func decodePEM(file []byte) (blocks []*pem.Block, err error) {
	text := strings.ReplaceAll(string(textfile.Text(file)), "\ufeff", "")
	text = strings.ReplaceAll(text, "----------BEGIN ", "-----\n-----BEGIN ")
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
	}
	markers := 0
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "#") {
			markers += countMarkers(line)
		}
	}
	if bad := textfile.CheckPEM([]byte(text)); bad != nil && (markers != 2*len(blocks) || len(blocks) == 0) {
		return nil, bad
	}
	if countMarkers(strings.ReplaceAll(string(file), "\x00", "")) > countMarkers(text) { // decoding has hidden a block
		readable, _, _ := strings.Cut(text, "\x00")
		return nil, &textfile.Fault{Line: strings.Count(readable, "\n") + 1, What: "the encoding changes",
			Remedy: "save each part as UTF-8, and join them again"}
	}
	if markers != 2*len(blocks) {
		return nil, errors.New("a PEM block is damaged")
	}
	const oidTag = "\x06" // occurs in every certificate and revocation list in DER format, and in no text
	// Decoding UTF-16 hides that byte, and text in UTF-16 may have it. The OIDs of names have a longer prefix.
	const nameOID = "\x06\x03\x55\x04"
	if len(blocks) > 0 && (strings.Contains(text, oidTag) || bytes.Contains(file, []byte(nameOID))) {
		return nil, errors.New("a block in DER format is mixed with PEM")
	}
	return blocks, nil
}

func countMarkers(text string) int {
	return strings.Count(text, "--BEGIN") + strings.Count(text, "--END")
}

// bundle is the content of a PEM file. One file may have both a certificate and its key.
type bundle struct {
	certificates []*x509.Certificate
	keys         int
	text         bytes.Buffer // all blocks, encoded again
}

// readBundle parses the file of a flag, and refuses any block that crypto/tls would skip although it affects trust.
func readBundle(flag, file string, text []byte) (*bundle, error) {
	b := new(bundle)
	blocks, err := decodePEM(text)
	if bad, ok := errors.AsType[*textfile.Fault](err); ok {
		return nil, fmt.Errorf("%s %s: %w", flag, file, bad)
	}
	for i := 0; i < len(blocks) && err == nil; i++ {
		if err = b.add(blocks[i]); err != nil {
			err = fmt.Errorf("PEM block %d: %w", i+1, err)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w; replace or remove that block", flag, file, err)
	}
	return b, nil
}

func (b *bundle) add(block *pem.Block) error {
	switch kind := block.Type; {
	case kind == "CERTIFICATE":
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return err
		}
		b.certificates = append(b.certificates, c)
	case strings.HasSuffix(kind, "PRIVATE KEY"):
		b.keys++
	case kind == "X509 CRL":
		return errors.New("a revocation list has an effect only in --client-crl-file")
	case strings.HasSuffix(kind, "PARAMETERS"), strings.HasSuffix(kind, "PUBLIC KEY"), strings.HasSuffix(kind, "REQUEST"):
	default:
		return fmt.Errorf("the type %q is not supported", kind)
	}
	return pem.Encode(&b.text, block)
}

// keyPair parses the texts of CertFile and KeyFile.
func (o Options) keyPair(certText, keyText []byte) (tls.Certificate, error) {
	chain, badChain := readBundle("--cert-file", o.CertFile, certText)
	key, err := readBundle("--key-file", o.KeyFile, keyText)
	if err == nil && key.keys > 1 {
		err = fmt.Errorf("--key-file %s: has %d private keys; keep only that of the certificate", o.KeyFile, key.keys)
	}
	if err := errors.Join(badChain, err); err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(chain.text.Bytes(), key.text.Bytes())
	if err != nil {
		return pair, fmt.Errorf("--cert-file, --key-file: %w; specify a certificate and its private key in PEM format", err)
	}
	pair.Leaf = chain.certificates[0]
	return pair, nil
}

// authorities parses the text of CAFile.
func (o Options) authorities(text []byte) (*x509.CertPool, error) {
	b, err := readBundle("--trusted-ca-file", o.CAFile, text)
	if err != nil {
		return nil, err
	}
	if len(b.certificates) == 0 {
		return nil, fmt.Errorf("--trusted-ca-file %s: no certificate found; specify CA certificates in PEM format", o.CAFile)
	}
	pool := x509.NewCertPool()
	for _, c := range b.certificates {
		pool.AddCert(c)
	}
	return pool, nil
}
