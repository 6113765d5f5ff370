package tpm

import (
	"context"
	"crypto/ecdsa"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
)

// storage is where administrators keep the TPM's storage root key, if the owner of the TPM has a password: see
// the TCG's TPM v2.0 Provisioning Guidance, 7.8.
const storage tpm2.TPMHandle = 0x81000001

// template is what a permanent key is: it signs, it cannot leave the TPM, and wrong passwords elsewhere do not
// lock it.
func template() tpm2.TPMTPublic {
	return tpm2.TPMTPublic{
		Type: tpm2.TPMAlgECC, NameAlg: tpm2.TPMAlgSHA256,
		ObjectAttributes: tpm2.TPMAObject{
			FixedTPM: true, FixedParent: true, SensitiveDataOrigin: true, UserWithAuth: true, NoDA: true,
			SignEncrypt: true,
		},
		Parameters: tpm2.NewTPMUPublicParms(tpm2.TPMAlgECC, &tpm2.TPMSECCParms{CurveID: tpm2.TPMECCNistP256}),
	}
}

// Make makes a key in the TPM at path, a device or a Unix socket. It returns the public half, and the private
// half as only this TPM can read it: see Sign.
func Make(ctx context.Context, path string) (public *ecdsa.PublicKey, wrapped []byte, err error) {
	err = with(ctx, path, func(t transport.TPM) error {
		parent, handle, err := root(t)
		if err != nil {
			return err
		}
		defer flush(t, parent.Handle)
		made, err := tpm2.Create{ParentHandle: parent, InPublic: tpm2.New2B(template())}.Execute(t)
		if err != nil {
			return err
		}
		if public, err = publicOf(&made.OutPublic); err != nil {
			return err
		}
		wrapped, err = encode(key{handle, made.OutPublic.Bytes(), made.OutPrivate.Buffer})
		return err
	})
	return public, wrapped, err
}

// Sign signs a statement with a key that Make made. The signature is r and s, 32 bytes each.
func Sign(ctx context.Context, path string, wrapped, statement []byte) (signature []byte, err error) {
	k, err := decode(wrapped)
	if err != nil {
		return nil, err
	}
	err = with(ctx, path, func(t transport.TPM) error {
		parent, err := parentOf(t, k.parent)
		if err != nil {
			return err
		}
		loaded, err := tpm2.Load{ParentHandle: parent, InPublic: tpm2.BytesAs2B[tpm2.TPMTPublic](k.public),
			InPrivate: tpm2.TPM2BPrivate{Buffer: k.private}}.Execute(t)
		flush(t, parent.Handle)
		if err != nil {
			return err
		}
		defer flush(t, loaded.ObjectHandle)
		signature, err = sign(t, tpm2.NamedHandle{Handle: loaded.ObjectHandle, Name: loaded.Name}, statement)
		return err
	})
	return signature, err
}

func sign(t transport.TPM, key tpm2.NamedHandle, statement []byte) ([]byte, error) {
	digest := sha256.Sum256(statement)
	signed, err := tpm2.Sign{
		KeyHandle: key, Digest: tpm2.TPM2BDigest{Buffer: digest[:]},
		InScheme: tpm2.TPMTSigScheme{Scheme: tpm2.TPMAlgECDSA, Details: tpm2.NewTPMUSigScheme(tpm2.TPMAlgECDSA,
			&tpm2.TPMSSchemeHash{HashAlg: tpm2.TPMAlgSHA256})},
		Validation: tpm2.TPMTTKHashCheck{Tag: tpm2.TPMSTHashCheck},
	}.Execute(t)
	if err != nil {
		return nil, err
	}
	s, err := signed.Signature.Signature.ECDSA()
	if err != nil || len(s.SignatureR.Buffer) > 32 || len(s.SignatureS.Buffer) > 32 {
		return nil, errors.New("its signature is not an ECDSA P-256 signature")
	}
	b := make([]byte, 64) // a TPM may leave out zeros in front
	copy(b[32-len(s.SignatureR.Buffer):], s.SignatureR.Buffer)
	copy(b[64-len(s.SignatureS.Buffer):], s.SignatureS.Buffer)
	return b, nil
}

// root is the key under which new keys are wrapped, and how to find it again: the TPM makes it anew each time,
// always the same, or it is where administrators keep it.
func root(t transport.TPM) (parent tpm2.NamedHandle, handle tpm2.TPMHandle, err error) {
	handle = tpm2.TPMRHOwner
	if parent, err = parentOf(t, handle); errors.Is(err, tpm2.TPMRCBadAuth) ||
		errors.Is(err, tpm2.TPMRCAuthFail) {
		handle = storage
		if parent, err = parentOf(t, handle); err != nil {
			return parent, handle, fmt.Errorf("the owner hierarchy has a password, and there is no storage root key at %#x: "+
				"ask an administrator to create one (%w)", uint32(storage), err)
		}
	}
	return parent, handle, err
}

// parentOf gets the key under which a key is wrapped.
func parentOf(t transport.TPM, handle tpm2.TPMHandle) (tpm2.NamedHandle, error) {
	if handle != tpm2.TPMRHOwner {
		read, err := tpm2.ReadPublic{ObjectHandle: handle}.Execute(t)
		if err != nil {
			return tpm2.NamedHandle{}, err
		}
		return tpm2.NamedHandle{Handle: handle, Name: read.Name}, nil
	}
	made, err := tpm2.CreatePrimary{PrimaryHandle: handle, InPublic: tpm2.New2B(tpm2.ECCSRKTemplate)}.Execute(t)
	if err != nil {
		return tpm2.NamedHandle{}, err
	}
	return tpm2.NamedHandle{Handle: made.ObjectHandle, Name: made.Name}, nil
}

// flush gives back the TPM's memory for a key, which is scarce. One that administrators keep there stays.
func flush(t transport.TPM, h tpm2.TPMHandle) {
	if h != storage {
		_, _ = tpm2.FlushContext{FlushHandle: h}.Execute(t)
	}
}

func publicOf(b *tpm2.TPM2BPublic) (*ecdsa.PublicKey, error) {
	contents, err := b.Contents()
	if err != nil {
		return nil, err
	}
	public, err := tpm2.Pub(*contents)
	if err != nil {
		return nil, err
	}
	key, ok := public.(*ecdsa.PublicKey)
	if !ok {
		return nil, errors.New("it did not create the requested type of key")
	}
	return key, nil
}
