package image

import (
	"bytes"

	"github.com/primebft/prime/internal/proto/wire"
)

// mark is what an image of sections begins with, where others have the fingerprint of a memory layout.
var mark = [32]byte([]byte("prime: what a replica remembers\n"))

// OfSections is an image of what a replica remembers (package section): the sections, and the messages that they name.
func OfSections(sections []byte, messages []*wire.Envelope) *Image {
	i := &Image{fingerprint: mark, structure: sections, envelopes: messages}
	for _, e := range messages {
		i.bytes += max(len(e.Raw), len(e.Content))
	}
	return i
}

// HasSections reports whether an image is one of sections.
func HasSections(b []byte) bool { return bytes.HasPrefix(b, mark[:]) }

// Sections reads an image of sections, whose messages are within limits.
func Sections(b []byte, limits wire.Limits) (sections []byte, messages []*wire.Envelope, err error) {
	if !HasSections(b) {
		return nil, nil, errBad
	}
	r := &reader{b: b[len(mark):]}
	if err := r.messages(limits.Decode, limits.Said); err != nil {
		return nil, nil, err
	}
	return r.b, r.envelopes, nil
}
