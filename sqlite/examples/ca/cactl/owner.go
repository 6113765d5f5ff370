package main

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/primebft/prime/sqlite/examples/ca"
)

// request waits until the issuer has signed or declined, or the request has expired.
func (c ctl) request(ctx context.Context, rootFile, keyFile, name, lifetime string) error {
	duration, err := time.ParseDuration(lifetime)
	if err != nil {
		return fmt.Errorf("%w; pass a lifetime such as 24h", err)
	}
	root, err := readRoot(rootFile)
	if err != nil {
		return err
	}
	key, err := ensureKey(keyFile)
	if err != nil {
		return err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key)
	if err != nil {
		return err
	}
	r, err := c.update(ctx, "request %s %s %d %s", root.Subject.SerialNumber, name, duration/time.Second,
		base64.StdEncoding.EncodeToString(csr))
	if err != nil {
		return err
	}
	log.Printf("request %d is waiting for the issuer", r.ID)
	return c.follow(ctx, "list", new(r.ID-1), func(now ca.Reply) (bool, error) {
		switch {
		case len(now.Certs) == 0 || now.Certs[0].ID != r.ID:
			return true, fmt.Errorf("request %d has expired; check that cactl sign is running", r.ID)
		case now.Certs[0].Status == "pending":
			return false, nil
		case now.Certs[0].Status == "revoked":
			return true, fmt.Errorf("request %d was declined; the issuer signs names in %v", r.ID,
				root.PermittedDNSDomains)
		}
		der := now.Certs[0].DER
		if err := verify(der, root, name, key.Public()); err != nil {
			return true, fmt.Errorf("the issuer has sent a wrong certificate: %w", err)
		}
		return true, pem.Encode(c.out, &pem.Block{Type: "CERTIFICATE", Bytes: der})
	})
}

func (c ctl) list(ctx context.Context) error {
	r, err := c.query(ctx, "list 0")
	for _, cert := range r.Certs {
		status := cert.Status
		for name, code := range ca.Reasons {
			if code == cert.Reason {
				status += " (" + name + ")"
			}
		}
		fmt.Fprintln(c.out, cert.ID, cert.Name, status, "until", time.Unix(cert.NotAfter, 0).UTC().Format(time.RFC3339))
	}
	return err
}

func (c ctl) watch(ctx context.Context, seq string) error {
	after, err := strconv.ParseInt(seq, 10, 64)
	if err != nil || after < 0 {
		return fmt.Errorf("cannot watch after %q; pass the number of an event", seq)
	}
	return c.follow(ctx, "events", &after, func(r ca.Reply) (bool, error) {
		for _, e := range r.Events {
			if e.Seq != after+1 {
				fmt.Fprintf(c.out, "events %d to %d have been deleted\n", after+1, e.Seq-1)
			}
			fmt.Fprintf(c.out, "%d: %d %s %s\n", e.Seq, e.ID, e.Name, e.Status)
			after = e.Seq
		}
		return false, nil
	})
}
