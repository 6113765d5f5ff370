package clientwire

import (
	"encoding/binary"

	"github.com/primebft/prime/internal/proto/wire"
)

// BatchALPN is the protocol name of a connection on which the client may send Batch frames, and everything that
// QueryALPN allows. A replica chooses it only if its cluster accepts batches.
const BatchALPN = "prime-batch"

// HasQueries reports whether a connection with the given protocol name carries queries.
func HasQueries(protocol string) bool {
	return protocol == QueryALPN || protocol == BatchALPN || HasOutcomes(protocol)
}

// BatchPrefix is the length of the first number and the count, with which the body of a Batch begins.
const BatchPrefix = 8 + 2

// BatchLimits returns the limits of the batches that the replica accepts on this connection.
func (w *Welcome) BatchLimits() wire.BatchLimits {
	return wire.BatchLimits{Updates: int(w.BatchUpdates), UpdateBytes: int(w.UpdateBytes)}
}

// AppendBatch appends the frame of a signed batch: a Batch, or a Submit for a single update.
func AppendBatch(b []byte, batch wire.Batch) []byte {
	first := &batch[0]
	if len(batch) == 1 {
		return AppendSubmit(b, &Submit{Seq: first.Seq, Signed: true, Sig: first.Sig, Payload: first.Payload})
	}
	from := len(b)
	b = binary.LittleEndian.AppendUint64(begin(b, KindBatch), first.Seq)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(batch)))
	b = append(b, first.Sig[:]...)
	for i := range batch {
		b = binary.LittleEndian.AppendUint32(b, uint32(len(batch[i].Payload)))
		b = append(b, batch[i].Payload...)
	}
	return finish(b, from)
}

// BatchHead describes a Batch whose payloads have not been read.
type BatchHead struct {
	First    uint64
	Count    int
	Payloads int // their total length
}

// ParseBatchHead checks a Batch against the limits, given the length of its body and the first BatchPrefix bytes.
func ParseBatchHead(prefix []byte, size int, limits wire.BatchLimits) (BatchHead, error) {
	r := wire.NewReader(prefix)
	h := BatchHead{First: r.U64(), Count: int(r.U16())}
	h.Payloads = size - BatchPrefix - len(wire.Signature{}) - 4*h.Count
	r.Check(h.Payloads >= 0, wire.Truncated)
	r.Check(h.Count >= 2 && limits.Allow(h.Count, h.Payloads), badSize)
	r.Check(h.First+uint64(h.Count-1) > h.First, "sequence numbers overflow")
	return h, r.Err()
}

// ParseBatch reads the body of a client's Batch. The payloads alias body.
func ParseBatch(body []byte, client wire.ClientID, limits wire.BatchLimits) (wire.Batch, error) {
	h, err := ParseBatchHead(body, len(body), limits)
	if err != nil {
		return nil, err
	}
	r, batch := wire.NewReader(body[BatchPrefix:]), make(wire.Batch, h.Count)
	copy(batch[0].Sig[:], r.Bytes(len(wire.Signature{})))
	for i := range batch {
		u := &batch[i]
		u.Client, u.Seq, u.Payload = client, h.First+uint64(i), r.Bytes(int(r.U32()))
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	return batch, nil
}
