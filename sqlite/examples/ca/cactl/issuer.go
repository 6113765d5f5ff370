package main

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"math/big"
	"os"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/sqlite/examples/ca"
)

// ensureKey reads an Ed25519 key, and creates it first if the file does not exist.
func ensureKey(file string) (ed25519.PrivateKey, error) {
	key, err := client.CreateKey(file)
	if errors.Is(err, fs.ErrExist) {
		return config.ReadKey(file)
	}
	return key, err
}

// createRoot prints a self-signed certificate. Its subject has the issuer's client key, to which owners send requests.
func createRoot(clientKey, keyFile, domain string, out io.Writer) error {
	if !ca.ValidName("a." + domain) {
		return fmt.Errorf("cannot create a root for %q; pass a domain such as example.com", domain)
	}
	key, err := ensureKey(keyFile)
	if err != nil {
		return err
	}
	root := &x509.Certificate{
		Subject:   pkix.Name{CommonName: domain, SerialNumber: clientKey},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(10, 0, 0),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage:            x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		PermittedDNSDomains: []string{domain}, PermittedDNSDomainsCritical: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	if err != nil {
		return err
	}
	return pem.Encode(out, &pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func readRoot(file string) (*x509.Certificate, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(text); block != nil {
		if root, err := x509.ParseCertificate(block.Bytes); err == nil && root.IsCA {
			return root, nil
		}
	}
	return nil, fmt.Errorf("%s is no root certificate; pass the output of cactl root", file)
}

// verify checks that the root has certified a key for a name. The replicas have set the period, so the local clock is
// not consulted.
func verify(der []byte, root *x509.Certificate, name string, key crypto.PublicKey) error {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	if k, ok := key.(interface{ Equal(crypto.PublicKey) bool }); !ok || !k.Equal(cert.PublicKey) {
		return errors.New("it has another key")
	}
	roots := x509.NewCertPool()
	roots.AddCert(root)
	_, err = cert.Verify(x509.VerifyOptions{DNSName: name, Roots: roots, CurrentTime: cert.NotAfter})
	return err
}

// issuer holds the signing key. It signs only what f+1 replicas confirm, and keeps no other state.
type issuer struct {
	ctl
	root *x509.Certificate
	key  ed25519.PrivateKey
}

func loadIssuer(c ctl, clientKey, rootFile, keyFile string) (issuer, error) {
	root, rootErr := readRoot(rootFile)
	key, keyErr := config.ReadKey(keyFile)
	if err := errors.Join(rootErr, keyErr); err != nil {
		return issuer{}, err
	}
	if !key.Public().(ed25519.PublicKey).Equal(root.PublicKey) || root.Subject.SerialNumber != clientKey {
		return issuer{}, fmt.Errorf("%s belongs to other keys; pass the two that cactl root has used", rootFile)
	}
	return issuer{c, root, key}, nil
}

// serial includes the time, because a cluster that was restored from a backup reuses IDs.
func serial(c ca.Cert) *big.Int {
	n := big.NewInt(c.NotBefore)
	return n.Add(n.Lsh(n, 64), big.NewInt(c.ID))
}

// sign takes only the public key from the owner's signing request. The replicas have approved the other fields.
func (i issuer) sign(c ca.Cert) ([]byte, error) {
	csr, err := x509.ParseCertificateRequest(c.DER)
	if err != nil {
		return nil, err
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: serial(c), DNSNames: []string{c.Name},
		NotBefore: time.Unix(c.NotBefore, 0), NotAfter: time.Unix(c.NotAfter, 0),
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, i.root, csr.PublicKey, i.key)
	if err != nil {
		return nil, err
	}
	return der, verify(der, i.root, c.Name, csr.PublicKey) // fails for a name outside the root's domain
}

// answer issues a certificate, or declines the request.
func (i issuer) answer(ctx context.Context, c ca.Cert) error {
	der, err := i.sign(c)
	if err != nil {
		log.Printf("declining request %d for %s: %v", c.ID, c.Name, err)
		_, err = i.update(ctx, "revoke %d", c.ID)
		return err
	}
	_, err = i.update(ctx, "issue %d %s", c.ID, base64.StdEncoding.EncodeToString(der))
	return err
}

// serve needs no cursor: a request stays pending until an answer has been executed.
func (i issuer) serve(ctx context.Context) error {
	return i.follow(ctx, "pending", new(int64), func(r ca.Reply) (bool, error) {
		for _, c := range r.Certs {
			if err := i.answer(ctx, c); errors.Is(err, client.ErrNotAdmitted) || ctx.Err() != nil {
				return true, err
			} else if err != nil {
				log.Printf("cannot answer request %d: %v", c.ID, err)
			}
		}
		return false, nil
	})
}

// printCRL prints a revocation list that is valid for an hour.
func (i issuer) printCRL(ctx context.Context) error {
	now := time.Now()
	list := &x509.RevocationList{Number: big.NewInt(now.UnixNano()), ThisUpdate: now, NextUpdate: now.Add(time.Hour)}
	for after := int64(0); ; {
		r, err := i.query(ctx, "revoked %d", after)
		if err != nil {
			return err
		}
		if len(r.Certs) == 0 {
			break
		}
		for _, c := range r.Certs {
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{
				SerialNumber: serial(c), RevocationTime: time.Unix(c.Revoked, 0), ReasonCode: c.Reason})
			after = c.ID
		}
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, i.root, i.key)
	if err != nil {
		return err
	}
	return pem.Encode(i.out, &pem.Block{Type: "X509 CRL", Bytes: der})
}
