package reconfig

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/primebft/prime/config"
)

// Signer is an operator's Ed25519 key, which may be held by a device or a service.
type Signer struct {
	Public ed25519.PublicKey
	key    crypto.Signer
}

// NewSigner checks the type of a key.
func NewSigner(key crypto.Signer) (Signer, error) {
	private, plain := key.(ed25519.PrivateKey)
	if v := reflect.ValueOf(key); key == nil || v.Kind() == reflect.Pointer && v.IsNil() ||
		plain && len(private) != ed25519.PrivateKeySize {
		return Signer{}, errors.New("the key is missing or incomplete; use an Ed25519 private key")
	}
	found := key.Public()
	public, ok := found.(ed25519.PublicKey)
	if !ok || len(public) != ed25519.PublicKeySize {
		return Signer{}, fmt.Errorf("the public key is not a valid Ed25519 key (type %T); use an Ed25519 key", found)
	}
	return Signer{slices.Clone(public), key}, nil
}

// sign verifies the signature that the key returns: an invalid one would invalidate the document for all operators.
func (s Signer) sign(statement []byte) (signature, error) {
	signed, err := s.key.Sign(rand.Reader, slices.Clone(statement), crypto.Hash(0))
	if err != nil {
		return signature{}, fmt.Errorf("cannot sign with the key of operator %x: %w", []byte(s.Public[:8]), err)
	}
	if !ed25519.Verify(s.Public, statement, signed) {
		return signature{}, fmt.Errorf("the key of operator %x returned an invalid signature; it must sign the whole "+
			"message with Ed25519", []byte(s.Public[:8]))
	}
	return signature{s.Public, slices.Clone(signed)}, nil
}

// Sign adds the operator's signature to a document, unless it is there.
func (s Signer) Sign(d *Document) error {
	if d.signedBy(s.Public) {
		return nil
	}
	one, err := s.sign(d.signed().statement())
	if err == nil {
		d.signatures = append(d.signatures, one)
	}
	return err
}

func (d *Document) signedBy(operator ed25519.PublicKey) bool {
	return slices.ContainsFunc(d.signatures, func(one signature) bool { return one.operator.Equal(operator) })
}

// Merge adds the signatures that only another copy of the document has. It returns false for a different change.
func (d *Document) Merge(other *Document) bool {
	if d.signed().Digest() != other.signed().Digest() {
		return false
	}
	for _, one := range other.signatures {
		if !d.signedBy(one.operator) {
			d.signatures = append(d.signatures, one)
		}
	}
	return true
}

// Appeal is like NewAppeal.
func (s Signer) Appeal(running config.Cluster) (Appeal, error) {
	one, err := s.sign(appealStatement(running))
	return Appeal{one.operator, one.signature}, err
}

// Consent is like the function Consent.
func (s Signer) Consent(running config.Cluster) (Notice, error) {
	one, err := s.sign(ofEpoch(domainConsents, running))
	if err != nil {
		return Notice{}, err
	}
	return Notice{Consent: Signatures{one}}, nil
}
