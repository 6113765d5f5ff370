package clientwire

import (
	"encoding/binary"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// DeferSize is the size of the body of a Defer.
const DeferSize = 8 + 2

// Defer asks a replica for the results that it has deferred, and says which later ones it may defer.
type Defer struct {
	From uint64 // the lowest sequence number whose result may be deferred; 0 for none
	// Limit is the time after submitting an update by which the client asks for a missing result. It is sent in
	// milliseconds, and is less than 65,536 of them.
	Limit time.Duration
}

// Covers reports whether the result of an update may be deferred.
func (d Defer) Covers(seq uint64) bool { return d.From != 0 && seq >= d.From }

// AppendDefer appends a Defer.
func AppendDefer(b []byte, d Defer) []byte {
	from := len(b)
	b = binary.LittleEndian.AppendUint64(begin(b, KindDefer), d.From)
	return finish(binary.LittleEndian.AppendUint16(b, uint16(d.Limit.Milliseconds())), from)
}

// ParseDefer reads the body of a Defer.
func ParseDefer(body []byte) (d Defer, err error) {
	r := wire.NewReader(body)
	d.From, d.Limit = r.U64(), time.Duration(r.U16())*time.Millisecond
	return d, r.Done()
}
