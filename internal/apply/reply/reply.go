// Package reply remembers the results of executed updates, within a budget, and hands them to whoever waits for them.
package reply

import (
	"hash/maphash"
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
	Payload Checksum   // of the update that was executed
	Refused effect.Why // 0: executed; the other fields but Key mean something only then
}

// Checksum tells apart the payloads of two updates that have the same Key. It is valid only within one process. The
// zero value means that the payload is not known.
type Checksum uint64

var seed = maphash.MakeSeed()

// Sum returns the checksum of a payload, which is never zero.
func Sum(payload []byte) Checksum { return Checksum(maphash.Bytes(seed, payload) | 1) }

// ReadSum is Sum for the next size bytes of r, which it does not hold in memory.
func ReadSum(r io.Reader, size int) (Checksum, error) {
	var h maphash.Hash
	h.SetSeed(seed)
	_, err := io.CopyN(&h, r, int64(size))
	return Checksum(h.Sum64() | 1), err
}

// Excludes reports whether c is known, and differs from the checksum of a submitted payload.
func (c Checksum) Excludes(submitted Checksum) bool { return c != 0 && c != submitted }
