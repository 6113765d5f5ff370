package main

import (
	"context"
	"crypto/ed25519"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/identity"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/secret"
	"github.com/primebft/prime/threshold/bls"
)

// keygenCmd is prime keygen.
type keygenCmd struct {
	Dir      string `required:"" placeholder:"DIR" help:"New or empty replica directory."`
	ID       int    `name:"id" required:"" help:"Replica ID, from 1 to n."`
	Host     string `default:"127.0.0.1" help:"Host name or address at which others reach this machine."`
	BasePort int    `default:"7100" help:"Replica i listens for replicas on this port + 2(i-1), and for clients on the next port."`
	Proof    string `enum:"list,bls" default:"list" help:"list or bls, as for prime join. With bls, the public key file includes an encryption key for dealings."`
	Device   string `placeholder:"DEVICE" help:"Create the identity key in a TPM 2.0 (usually /dev/tpmrm0) or a token (pkcs11:... URI)."`
	JSON     bool   `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*keygenCmd) Help() string {
	return `Writes the private key DIR/replica.key, which stays on this machine, and the public key file
DIR/rI.public.toml, which you pass to prime init with those of the other replicas. Alternatively, copy all public key
files to every machine, and run prime join on each. --proof bls requires that way, and prime deal before prime join.

Example, on the second of four machines:
  prime keygen --dir /var/lib/prime/r2 --id 2 --host 192.0.2.2
The same, with the identity key in the machine's TPM:
  prime keygen --dir /var/lib/prime/r2 --id 2 --host 192.0.2.2 --device /dev/tpmrm0`
}

// permanentIn makes a permanent key in a device; nil: none is wanted.
func permanentIn(ctx context.Context, device string) (*config.Device, error) {
	if device == "" {
		return nil, nil
	}
	d, err := identity.Make(ctx, device)
	if err != nil {
		return nil, fmt.Errorf("--device: %w", err)
	}
	return &d, nil
}

// Run makes the key.
func (c *keygenCmd) Run(g *globals) error {
	if c.ID < 1 || c.ID > group.MaxReplicas {
		return usageError(fmt.Errorf("--id %d: must be from 1 to %d", c.ID, group.MaxReplicas))
	}
	var dealing func(ed25519.PrivateKey) ([]byte, error)
	next := "pass it to prime init"
	if config.Proof(c.Proof) == config.ProofBLS {
		dealing, next = bls.DealingKey, "copy it to every machine, then run prime deal on each"
	}
	device, err := permanentIn(g.ctx, c.Device)
	if err != nil {
		return err
	}
	r, public, err := config.KeygenIn(device, c.Dir,
		config.Addresses(c.ID, c.BasePort, config.Host{Host: c.Host}), dealing)
	if err != nil {
		return err
	}
	if c.JSON {
		view := viewOf(r)
		view.Dir = c.Dir
		return g.printJSON(struct {
			replicaView
			PublicFile string `json:"public_file"`
		}{view, public})
	}
	if device != nil {
		fmt.Fprintf(g.out, "the identity key of r%d is in %s\n", c.ID, secret.Redact(c.Device))
	}
	fmt.Fprintf(g.out, "created %s with the private key of r%d\nfor a running cluster, give this file to an "+
		"operator; for a new one, %s: %s\n", c.Dir, c.ID, next, public)
	return nil
}
