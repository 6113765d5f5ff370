package clientwire

import (
	"encoding/binary"
	"math/bits"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// ViewALPN is the protocol name of a connection that has everything of FailureALPN, AlignedQuery frames, and
// Answer.Views.
const ViewALPN = "prime-view"

// The period of an aligned query is ShortestPeriod times a power of two. The frame has the exponent.
const (
	ShortestPeriod = 125 * time.Millisecond
	LongestPeriod  = ShortestPeriod << maxLevel
	maxLevel       = 5
)

// AlignedQueryPrefix is how many bytes of an AlignedQuery's body come before the payload.
const AlignedQueryPrefix = QueryPrefix + 1

const badLevel = wire.Malformed("unknown period")

// HasFailures reports whether a connection with the given protocol name has the status QueryFailed.
func HasFailures(protocol string) bool { return protocol == FailureALPN || HasViews(protocol) }

// PeriodOf returns the shortest period that is at least d, or LongestPeriod.
func PeriodOf(d time.Duration) time.Duration { return ShortestPeriod << levelOf(d) }

func levelOf(d time.Duration) uint8 {
	return uint8(min(bits.Len64(uint64((max(d, 1)-1)/ShortestPeriod)), maxLevel))
}

func appendAlignedQuery(b []byte, q *Query) []byte {
	from := len(b)
	b = binary.LittleEndian.AppendUint64(begin(b, KindAlignedQuery), q.Number)
	b = append(binary.LittleEndian.AppendUint64(b, q.AtLeast), levelOf(q.Period))
	return finish(append(b, q.Payload...), from)
}

// ParseAlignedQuery reads the body of an AlignedQuery, or its first AlignedQueryPrefix bytes. The payload aliases body.
func ParseAlignedQuery(body []byte) (q Query, err error) {
	r := wire.NewReader(body)
	q.Number, q.AtLeast = r.U64(), r.U64()
	level := r.U8()
	r.Check(level <= maxLevel, badLevel)
	r.Check(r.Len() <= MaxPayload, badSize)
	q.Period, q.Payload = ShortestPeriod<<level, r.Bytes(r.Len())
	return q, r.Done()
}
