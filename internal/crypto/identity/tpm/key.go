package tpm

import (
	"encoding/asn1"
	"encoding/binary"
	"errors"

	"github.com/google/go-tpm/tpm2"
)

// key is one that a TPM has made, as it gives it away: nobody else can read the private half.
type key struct {
	parent          tpm2.TPMHandle // under which it is wrapped
	public, private []byte
}

// loadable says that a TPM can load the key as it is: see keyText.
var loadable = asn1.ObjectIdentifier{2, 23, 133, 10, 1, 3}

// keyText is how OpenSSL's TPM provider and others write such keys: draft-bottomley-tpm2-keys.
type keyText struct {
	Type      asn1.ObjectIdentifier
	EmptyAuth bool `asn1:"optional,explicit,tag:0"`
	Parent    int64
	Public    []byte // TPM2B_PUBLIC
	Private   []byte // TPM2B_PRIVATE
}

func encode(k key) ([]byte, error) {
	return asn1.Marshal(keyText{loadable, true, int64(k.parent), sized(k.public), sized(k.private)})
}

func decode(der []byte) (key, error) {
	var t keyText
	rest, err := asn1.Unmarshal(der, &t)
	public, ok1 := unsized(t.Public)
	private, ok2 := unsized(t.Private)
	if err != nil || len(rest) > 0 || !ok1 || !ok2 || !t.Type.Equal(loadable) ||
		t.Parent != int64(uint32(t.Parent)) {
		return key{}, errors.New("cannot read the private key in the file: restore the file that prime wrote")
	}
	return key{tpm2.TPMHandle(t.Parent), public, private}, nil
}

// sized puts the length before a text, as TPMs do.
func sized(b []byte) []byte { return append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...) }

func unsized(b []byte) ([]byte, bool) {
	if len(b) < 2 || int(binary.BigEndian.Uint16(b)) != len(b)-2 {
		return nil, false
	}
	return b[2:], true
}
