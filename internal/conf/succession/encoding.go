package succession

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/primebft/prime/internal/proto/group"
)

// The encoding is frozen, because signatures by retired keys cannot be made again. docs/spec/succession.md defines it.

const (
	domain        = "prime-roster-v1\x00"
	fixedSize     = 120 // bytes of a roster before its keys
	signatureSize = ed25519.PublicKeySize + ed25519.SignatureSize
)

var errTruncated = errors.New("invalid roster: it is truncated")

// Encode returns the binary form of the roster, without signatures.
func (r Roster) Encode() []byte { return r.appendTo(make([]byte, 0, r.size())) }

func (r Roster) size() int { return fixedSize + len(r.Keys)*ed25519.PublicKeySize }

func (s *Signed) signedSize() int { return s.size() + 1 + len(s.Signatures)*signatureSize }

func (r Roster) statement() []byte { return r.appendTo([]byte(domain)) }

func (r Roster) appendTo(b []byte) []byte {
	b = append(b, r.Cluster[:]...)
	b = binary.LittleEndian.AppendUint32(b, r.Epoch)
	b = append(b, byte(r.F), byte(r.K), byte(len(r.Keys)), byte(r.Kind))
	b = binary.LittleEndian.AppendUint64(b, uint64(r.ApplicationVersion))
	b = binary.LittleEndian.AppendUint64(b, r.Rollback)
	b = append(append(b, r.Config[:]...), r.Change[:]...)
	for _, key := range r.Keys {
		b = append(b, key...)
	}
	return b
}

// ParseRoster is the inverse of Roster.Encode.
func ParseRoster(b []byte) (Roster, error) {
	r, rest, err := cutRoster(b)
	if len(rest) > 0 {
		return Roster{}, fmt.Errorf("invalid roster: %d bytes follow it", len(rest))
	}
	return r, err
}

func cutRoster(b []byte) (r Roster, rest []byte, err error) {
	if len(b) < fixedSize {
		return r, nil, errTruncated
	}
	f, k, n, version := int(b[36]), int(b[37]), int(b[38]), binary.LittleEndian.Uint64(b[40:])
	end := fixedSize + n*ed25519.PublicKeySize
	switch g, err := group.New(f, k); {
	case err != nil || n < g.N() || n > group.MaxReplicas:
		return r, nil, fmt.Errorf("invalid roster: it has %d replicas with f = %d and k = %d", n, f, k)
	case version > math.MaxInt:
		return r, nil, fmt.Errorf("invalid roster: application version %d is too large", version)
	case len(b) < end:
		return r, nil, errTruncated
	}
	r = Roster{Cluster: [32]byte(b), Epoch: binary.LittleEndian.Uint32(b[32:]), F: f, K: k, Kind: Kind(b[39]),
		ApplicationVersion: int(version), Rollback: binary.LittleEndian.Uint64(b[48:]),
		Config: [32]byte(b[56:]), Change: [32]byte(b[88:])}
	r.Keys = slices.Collect(slices.Chunk(ed25519.PublicKey(bytes.Clone(b[fixedSize:end])), ed25519.PublicKeySize))
	return r, b[end:], nil
}

// Encode returns the binary form of the chain. The concatenation of two encoded chains is an encoded chain.
func (c Chain) Encode() (b []byte) {
	for i := range c {
		b = append(c[i].appendTo(b), byte(len(c[i].Signatures)))
		for _, s := range c[i].Signatures {
			b = append(append(b, s.Key[:]...), s.Value[:]...)
		}
	}
	return b
}

// Prefix returns the longest prefix whose encoding has at most limit bytes.
func (c Chain) Prefix(limit int) Chain {
	for i := range c {
		if limit -= c[i].signedSize(); limit < 0 {
			return c[:i]
		}
	}
	return c
}

// ParseChain is the inverse of Chain.Encode. It verifies no signature. The result does not refer to b.
func ParseChain(b []byte) (chain Chain, err error) {
	for len(b) > 0 {
		var s Signed
		if s, b, err = cutSigned(b); err != nil {
			return nil, err
		}
		chain = append(chain, s)
	}
	return chain, nil
}

func cutSigned(b []byte) (s Signed, rest []byte, err error) {
	switch s.Roster, b, err = cutRoster(b); {
	case err != nil:
		return s, nil, err
	case len(b) == 0 || len(b) <= int(b[0])*signatureSize:
		return s, nil, errTruncated
	case b[0] > group.MaxReplicas:
		return s, nil, fmt.Errorf("invalid roster: it has %d signatures, and the limit is %d", b[0], group.MaxReplicas)
	}
	end := 1 + int(b[0])*signatureSize
	for one := range slices.Chunk(b[1:end], signatureSize) {
		s.Signatures = append(s.Signatures, Signature{[32]byte(one), [64]byte(one[32:])})
	}
	return s, b[end:], nil
}
