// Package reply remembers the results of executed updates, within a budget, and hands them to whoever waits for them.
package reply

import (
	"crypto/sha256"
	"io"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// Unknown is the Refused of an update that was executed, but whose result this replica's application did not return.
// Its value is beyond those of package effect, and is never sent.
const Unknown effect.Why = 200

// Key names an update.
type Key struct {
	Client wire.ClientID
	Seq    uint64
}

// Reply is the outcome of an update at this replica: its place and result, or why it has none.
type Reply struct {
	Key
	Epoch   uint32
	Index   uint32
	Ordinal uint64
	Result  []byte
	Payload wire.Digest // Sum of the update that was executed; zero if it is not known
	Refused effect.Why  // 0: executed; the place and the result are valid only then
	Claim   bool        // the update is one of package claim, and has no Index
	// Before is set in a refusal after which the number can never be executed. If it was, then at a lower ordinal than
	// this. 0 means that the store cannot tell.
	Before uint64
}

// Sum returns the digest by which a reply names a payload.
func Sum(payload []byte) wire.Digest { return sha256.Sum256(payload) }

// ReadSum is Sum for the next size bytes of r, which it does not hold in memory.
func ReadSum(r io.Reader, size int) (wire.Digest, error) {
	h := sha256.New()
	_, err := io.CopyN(h, r, int64(size))
	return wire.Digest(h.Sum(nil)), err
}
