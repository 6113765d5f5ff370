package clientwire

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/primebft/prime/internal/proto/wire"
)

// DigestALPN is the protocol name of a connection that has everything of OutcomeALPN, and on which the client may ask
// for Digest frames instead of large results. Release and Fetch frames have the body of a Ping.
const DigestALPN = "prime-digest"

// LargeResult is the size from which a Digest can replace a result.
const LargeResult = 32 << 10

// DigestsOnly is the number of the Release that asks for digests, until the next Fetch.
const DigestsOnly uint64 = 0

// HasOutcomes reports whether a connection with the given protocol name has the frames of OutcomeALPN.
func HasOutcomes(protocol string) bool { return protocol == OutcomeALPN || HasDigests(protocol) }

// HasDigests reports whether a connection with the given protocol name has the frames of DigestALPN.
func HasDigests(protocol string) bool { return protocol == DigestALPN || HasFailures(protocol) }

// Digest stands for the Result frame whose content has the SHA-256 Content.
type Digest struct {
	Seq     uint64
	Payload wire.Digest // as in the Result frame
	Content wire.Digest
}

// DigestOf returns the Digest of a reply.
func DigestOf(p *Reply) Digest {
	h := sha256.New()
	h.Write(appendContentHead(make([]byte, 0, contentSize), p))
	h.Write(p.Result)
	return Digest{p.Seq, p.Payload, wire.Digest(h.Sum(nil))}
}

// AppendDigest appends a Digest.
func AppendDigest(b []byte, d Digest) []byte {
	from := len(b)
	b = binary.LittleEndian.AppendUint64(begin(b, KindDigest), d.Seq)
	return finish(append(append(b, d.Payload[:]...), d.Content[:]...), from)
}

// ParseDigest reads the body of a Digest.
func ParseDigest(body []byte) (d Digest, err error) {
	r := wire.NewReader(body)
	d.Seq, d.Payload, d.Content = r.U64(), r.Digest(), r.Digest()
	return d, r.Done()
}
