package relay

import (
	"crypto/ed25519"

	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/proto/clock"
)

// Claim is a signature that Receive will have to verify, so that the owner can have that done before, by as
// many threads as there are.
type Claim struct {
	Key                  ed25519.PublicKey
	Statement, Signature []byte
}

// Signer says whose signature Receive will have to verify of a neighbour's frame; nil if none, most of the time because
// the node has the message already. It changes nothing.
func (r *Relay) Signer(now clock.Instant, neighbour int, b []byte) ed25519.PublicKey {
	from := r.index(neighbour)
	if from < 0 || len(b) == 0 {
		return nil
	}
	x := r.unseen(from, b)
	if x == nil || !r.nodes[x.node].replicas.Has(x.from) || r.ignores(now, from, x.node) {
		return nil
	}
	if x.node == r.o.Self { // see verify
		return nil
	}
	return r.nodes[x.node].key
}

// unseen returns the message or segment in a frame if it is new and of use; otherwise nil.
func (r *Relay) unseen(from int, b []byte) *message {
	if b[0] != kindSegment {
		x, age, err := r.parseAged(from, b)
		if err != nil || age >= x.life || !r.lives(x.node, x.epoch) || r.nodes[x.node].seen.Seen(x.number) {
			return nil
		}
		return x
	}
	x, err := parse(b)
	if err != nil || !r.lives(x.node, x.epoch) || !r.lives(x.dest, x.dests) ||
		!r.reliable.Lacks(fairqueue.Pair{Source: x.node, Dest: x.dest}, x.number) {
		return nil
	}
	return x
}

// Claim is the claim of a frame, of which Signer has said who has to have signed it. It needs no lock.
func (r *Relay) Claim(key ed25519.PublicKey, b []byte) Claim {
	if b[0] == kindAged {
		b = b[agedSize:]
	}
	at := len(b) - ed25519.SignatureSize
	return Claim{key, r.statement(b[:at]), b[at:]}
}
