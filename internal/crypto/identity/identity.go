package identity

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/identity/tpm"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Key is a permanent key. It may be a file, or in a device that lets nobody read it.
type Key interface {
	// Sign signs a statement of package reconfig. Callers of one key take turns.
	Sign(statement []byte) ([]byte, error)
}

// file is a key that was read from a file.
type file struct{ key ed25519.PrivateKey }

func (f file) Sign(statement []byte) ([]byte, error) { return ed25519.Sign(f.key, statement), nil }

// Open opens the permanent key of a replica, whose folder is given. The end of ctx ends the work of a device.
func Open(ctx context.Context, dir string, of config.Replica) (Key, error) {
	p, _, err := config.FindKey(dir, of)
	if err != nil {
		return nil, err
	}
	if p.Device != nil {
		return &device{ctx: ctx, Device: *p.Device}, nil
	}
	return file{p.Key}, nil
}

// device is a key in a device.
type device struct {
	config.Device
	ctx   context.Context
	turns sync.Mutex // devices do one thing at a time
}

func (d *device) Sign(statement []byte) ([]byte, error) {
	return await(d.ctx, d.At, func() ([]byte, error) { return d.sign(statement) })
}

func (d *device) sign(statement []byte) (signature []byte, err error) {
	d.turns.Lock()
	defer d.turns.Unlock()
	if isPath(d.At) {
		signature, err = tpm.Sign(d.ctx, d.At, d.Wrapped, statement)
	} else {
		signature, err = sign(d.ctx, d.At, statement)
	}
	if err == nil && !(config.Replica{DeviceKey: d.Public}).Certifies(statement, signature) {
		err = fmt.Errorf("%s signed with a key that is not the replica's: correct the value of %q in %s",
			d.At, "Device:", config.KeyFile)
	}
	return signature, err
}

// isPath tells a TPM from a device to which a program speaks.
func isPath(at string) bool { return filepath.IsAbs(at) }

// Make makes a permanent key in a device: the path of a TPM 2.0, or scheme:text for the program prime-scheme,
// which may take one that is there.
func Make(ctx context.Context, at string) (config.Device, error) {
	d := config.Device{At: at}
	if !isPath(at) && !strings.Contains(at, ":") {
		return d, fmt.Errorf("%q is not a device: use the path of a TPM 2.0, on most systems /dev/tpmrm0, or pkcs11:... "+
			"for a token", at)
	}
	make := program
	if isPath(at) {
		make = tpm.Make
	}
	type made struct {
		public  *ecdsa.PublicKey
		wrapped []byte
	}
	key, err := await(ctx, at, func() (k made, err error) {
		k.public, k.wrapped, err = make(ctx, at)
		return k, err
	})
	if err != nil {
		return d, err
	}
	d.Wrapped = key.wrapped
	if d.Public, err = config.DevicePublic(key.public); err != nil {
		return d, fmt.Errorf("%s: its key cannot be used as an identity key: %w", at, err)
	}
	_, err = (&device{ctx: ctx, Device: d}).Sign([]byte("prime-first-signature-v1\x00"))
	return d, err // a device that cannot sign is found now, and not when the replica is lost
}

// Await has the next renewal of a replica move its permanent key to a device.
func Await(dir string, d config.Device, id int) error {
	return config.WriteDevice(filepath.Join(dir, config.NextKeyFile), d, fmt.Sprintf("replica r%d", id))
}

// Next is the permanent key to which the next renewal moves a replica, its public half and how it signs; nil:
// the replica keeps the one that it has.
func Next(ctx context.Context, dir string, of config.Replica) (public []byte, sign func([]byte) ([]byte, error),
	err error) {
	path := filepath.Join(dir, config.NextKeyFile)
	if _, err := vfs.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, fmt.Errorf("cannot look for a new identity key: %w; check the disk", err)
	}
	p, err := config.ReadPermanent(path)
	switch {
	case err != nil:
		return nil, nil, err
	case p.Device == nil:
		return nil, nil, fmt.Errorf("%s does not refer to a key in a device: remove it", path)
	case p.Of(of):
		return nil, nil, nil
	}
	return p.Device.Public, (&device{ctx: ctx, Device: *p.Device}).Sign, nil
}

// Settle puts the permanent key to which a replica has moved in the place of the former one.
func Settle(dir string, of config.Replica) error {
	_, path, err := config.FindKey(dir, of)
	if err != nil || filepath.Base(path) != config.NextKeyFile {
		return nil // the replica has its session key, and needs no other before its next renewal
	}
	return vfs.Rename(path, filepath.Join(dir, config.KeyFile))
}
