package clientwire

import (
	"bytes"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// FuzzOutcomeFrames: an accepted body is the only encoding of its frame.
func FuzzOutcomeFrames(f *testing.F) {
	f.Add(AppendResult(nil, &Reply{Payload: wire.Digest{1}, Result: []byte("done")})[HeaderSize:])
	f.Add(AppendDenied(nil, Refused{Seq: 7, Why: Unavailable, Before: 3, Since: 2})[HeaderSize:])
	f.Add(AppendProgress(nil, Progress{Ordinal: 1, Time: 2, Claims: true})[HeaderSize:])
	f.Add(AppendDigest(nil, Digest{Seq: 7, Content: wire.Digest{1}})[HeaderSize:])
	f.Fuzz(func(t *testing.T, body []byte) {
		check := func(frame []byte, err error) {
			if err == nil && !bytes.Equal(frame[HeaderSize:], body) {
				t.Errorf("%x is encoded as %x", body, frame)
			}
		}
		r, _, err := ParseResult(body)
		check(AppendResult(nil, &r), err)
		d, err := ParseDenied(body)
		check(AppendDenied(nil, d), err)
		p, err := ParseProgress(body)
		check(AppendProgress(nil, p), err)
		digest, err := ParseDigest(body)
		check(AppendDigest(nil, digest), err)
	})
}

func TestProofNamesOnlyItsOwnPayload(t *testing.T) {
	var tree Tree
	payloads := []wire.Digest{{1}, {2}, {3}}
	tree.BuildNamed(make([][]byte, len(payloads)), payloads)
	for i := range payloads {
		for j, payload := range payloads {
			r := Reply{Signed: true, Payload: payload}
			tree.Prove(2*i, &r.Proof)
			if _, _, err := ParseResult(AppendResult(nil, &r)[HeaderSize:]); (err == nil) != (i == j) {
				t.Errorf("reply %d with payload %d: %v", i, j, err)
			}
		}
	}
}
