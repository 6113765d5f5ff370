package kernel

import (
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// Choose draws one of the options; all are equally likely.
func Choose[T any](rng *rand.Rand, options ...T) T { return options[rng.IntN(len(options))] }

// Span draws a duration between least and most.
func Span(rng *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(rng.Int64N(int64(most-least)+1))
}

// ClientID is the name of the number-th client. Where clients sign with real keys it is the seed of the key, see
// signUpdates.
func ClientID(number int) wire.ClientID {
	var id wire.ClientID
	binary.LittleEndian.PutUint64(id[:], uint64(number)+1)
	copy(id[8:], "client of a simulated world")
	return id
}

// Payload draws the content of an update: mostly small, sometimes empty, the largest that is allowed or one byte more.
func Payload(rng *rand.Rand, most int) []byte {
	size := 8 + rng.IntN(40)
	switch rng.IntN(40) {
	case 0:
		size = 0
	case 1:
		size = most
	case 2:
		size = most + 1
	case 3, 4, 5:
		size = rng.IntN(most)
	}
	p := make([]byte, size)
	for i := range p {
		p[i] = byte(rng.Uint32())
	}
	return p
}
