package config

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"strings"

	"github.com/primebft/prime/internal/sys/fsutil"
)

// DeviceKeySize is the size of the public half of a key in a device: a point of P-256, compressed.
const DeviceKeySize = 33

// Device is a replica's permanent key that is in a device, which lets nobody read it: a TPM 2.0, or what a
// program of the operator speaks to. Its kind is ECDSA with P-256 and SHA-256: all of them have it, and few
// have Ed25519.
type Device struct {
	At      string // what names the device: a path, or scheme:text
	Public  []byte // as Replica.DeviceKey
	Wrapped []byte // the private half, which only the device can read; nil: the device keeps it
}

// Labels of the two blocks of a replica.key whose private half is in a device. The second is what OpenSSL's TPM
// provider reads, too.
const (
	pemPublicKey = "PUBLIC KEY"
	pemWrapped   = "TSS2 PRIVATE KEY"
	pemDevice    = "Device" // header of the first one
)

// point reads the public half of a key in a device.
func point(public []byte) (*ecdsa.PublicKey, bool) {
	x, y := elliptic.UnmarshalCompressed(elliptic.P256(), public)
	if x == nil {
		return nil, false
	}
	whole := append(x.FillBytes(make([]byte, 33)), y.FillBytes(make([]byte, 32))...)
	whole[0] = 4 // uncompressed
	key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), whole)
	return key, err == nil
}

// DevicePublic is the public half of a key in a device as Replica.DeviceKey has it.
func DevicePublic(key *ecdsa.PublicKey) ([]byte, error) {
	whole, err := key.Bytes()
	if err != nil || key.Curve != elliptic.P256() {
		return nil, errors.New("not a P-256 public key")
	}
	return append([]byte{2 + whole[64]&1}, whole[1:33]...), nil
}

// Certifies reports whether the permanent key of the replica has signed a statement.
func (r Replica) Certifies(statement, signature []byte) bool {
	if len(r.DeviceKey) == 0 {
		return len(r.Permanent()) == ed25519.PublicKeySize &&
			ed25519.Verify(r.Permanent(), statement, signature)
	}
	key, ok := point(r.DeviceKey)
	if !ok || len(signature) != 64 {
		return false
	}
	digest := sha256.Sum256(statement)
	return ecdsa.Verify(key, digest[:], new(big.Int).SetBytes(signature[:32]),
		new(big.Int).SetBytes(signature[32:]))
}

// deviceKey is the public half of a key in a device, if the replica has one.
type deviceKey struct{ p *[]byte }

func (v deviceKey) digits() hexBytes     { return hexBytes{v.p, DeviceKeySize} }
func (v deviceKey) set(raw any) *Problem { return v.digits().set(raw) }
func (v deviceKey) literal() string      { return v.digits().literal() }

func (v deviceKey) check() *Problem {
	if p := v.digits().check(); p != nil || len(*v.p) == 0 {
		return p
	}
	if _, ok := point(*v.p); !ok {
		return fault("", "restore the value that prime keygen wrote", "not a P-256 public key")
	}
	return nil
}

// Encode is the replica.key of a key that is in a device. who is named in the comment: "replica r1".
func (d Device) Encode(who string) ([]byte, error) {
	if strings.ContainsFunc(d.At, func(r rune) bool { return r < ' ' || r == 0x7f }) ||
		strings.TrimSpace(d.At) != d.At {
		return nil, &Problem{What: fmt.Sprintf("%q is not a valid device name", short(d.At)),
			Remedy: "write it on one line"}
	}
	key, ok := point(d.Public)
	if !ok {
		return nil, &Problem{What: d.At + " has no P-256 key", Remedy: "choose another device"}
	}
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return nil, err
	}
	b := fmt.Appendf(nil,
		"Permanent key of %s (ECDSA, P-256), whose private half is in a device: no secret is here.\n", who)
	b = append(b, pem.EncodeToMemory(&pem.Block{Type: pemPublicKey, Headers: map[string]string{pemDevice: d.At},
		Bytes: der})...)
	if d.Wrapped != nil {
		b = append(b, pem.EncodeToMemory(&pem.Block{Type: pemWrapped, Bytes: d.Wrapped})...)
	}
	return b, nil
}

// parseDevice reads what follows the first block of a replica.key whose private half is in a device.
func parseDevice(path string, first *pem.Block, rest []byte) (*Device, error) {
	d := &Device{At: first.Headers[pemDevice]}
	parsed, err := x509.ParsePKIXPublicKey(first.Bytes)
	if key, ok := parsed.(*ecdsa.PublicKey); ok && err == nil {
		d.Public, err = DevicePublic(key)
	}
	switch {
	case err != nil || d.Public == nil:
		return nil, &Problem{File: path, What: "no P-256 public key found",
			Remedy: "restore the original file"}
	case d.At == "":
		return nil, &Problem{File: path, Field: pemDevice,
			What:   "the device that holds the private key is not specified",
			Remedy: "restore the original file"}
	}
	if second, _ := pem.Decode(rest); second != nil && second.Type == pemWrapped {
		d.Wrapped = second.Bytes
	}
	return d, nil
}

// WriteDevice writes the file of a permanent key that is in a device. It never replaces a file.
func WriteDevice(path string, d Device, who string) error {
	text, err := d.Encode(who)
	if err != nil {
		return err
	}
	return fsutil.WriteNew(path, text, 0o600)
}

// Permanent is a permanent key as a replica's folder has it: in a file, or in a device.
type Permanent struct {
	Key    ed25519.PrivateKey // nil: it is in a device
	Device *Device
}

// Of reports whether it is the permanent key that the cluster has for a replica. Once that is in a device, the
// file that the replica had before is worth nothing.
func (p Permanent) Of(r Replica) bool {
	if p.Device != nil {
		return len(r.DeviceKey) > 0 && bytes.Equal(p.Device.Public, r.DeviceKey)
	}
	return len(r.DeviceKey) == 0 && len(p.Key) > 0 &&
		bytes.Equal(p.Key.Public().(ed25519.PublicKey), r.Permanent())
}
