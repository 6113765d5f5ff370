package wire

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
)

// Batch is one or more updates of a client that are authenticated together. They have consecutive numbers, and the
// first carries the signature for all. A part of a batch does not verify, so every queue takes or refuses it whole.
//
// A batch is not a transaction: each member is executed at most once by its own number.
type Batch []Update

// Limits of a batch of several updates, whatever the cluster's settings are.
const (
	MaxBatchUpdates = 256
	MaxBatchBytes   = 64 << 10
)

// memberBytes is what each update after the first adds to the size of a batch, besides its payload. No queue charges
// more for an update, so a batch fits wherever the largest single update does.
const memberBytes = 256

// BatchLimits bounds the batches of a cluster.
type BatchLimits struct {
	Updates     int // of one request; 0 if the cluster has no batches
	UpdateBytes int // payload of one update
}

// Allow reports whether count updates, with so many bytes of payload in all, may form a batch.
func (l BatchLimits) Allow(count, payloads int) bool {
	if count == 1 {
		return payloads <= l.UpdateBytes
	}
	return count <= min(l.Updates, MaxBatchUpdates) &&
		payloads+(count-1)*memberBytes <= min(l.UpdateBytes, MaxBatchBytes)
}

// BatchLimits returns the limits of the batches in a request.
func (l Limits) BatchLimits() BatchLimits {
	if !l.Batches {
		return BatchLimits{UpdateBytes: l.UpdateBytes}
	}
	return BatchLimits{Updates: l.RequestUpdates, UpdateBytes: l.UpdateBytes}
}

// Signed reports whether u carries a signature.
func (u *Update) Signed() bool { return u.Sig != Signature{} }

// Continues reports whether u has the form of the member after previous.
func (u *Update) Continues(previous *Update) bool {
	return u.Seq == previous.Seq+1 && u.Seq != 0 && u.Client == previous.Client && !u.Signed()
}

// FirstBatch returns the batch with which a non-empty list of whole batches begins. In a cluster whose clients do not
// sign, that is always one update.
func FirstBatch(updates []Update) Batch {
	n := 1
	if updates[0].Signed() {
		for n < len(updates) && updates[n].Continues(&updates[n-1]) {
			n++
		}
	}
	return updates[:n:n]
}

// Batches yields the batches of a list, each with the index of its first update.
func Batches(updates []Update) iter.Seq2[int, Batch] {
	return func(yield func(int, Batch) bool) {
		for at := 0; at < len(updates); {
			b := FirstBatch(updates[at:])
			if !yield(at, b) {
				return
			}
			at += len(b)
		}
	}
}

// Signatures returns the number of client signatures in a list of updates.
func Signatures(updates []Update) (count int) {
	for i := range updates {
		if updates[i].Signed() {
			count++
		}
	}
	return count
}

// PayloadBytes returns the total length of the payloads.
func (b Batch) PayloadBytes() (bytes int) {
	for i := range b {
		bytes += len(b[i].Payload)
	}
	return bytes
}

// BatchStatementSize is the length of the statement of several updates.
const BatchStatementSize = len(domainUpdates) + 32 + 32 + 8 + 2 + 32

// AppendStatement appends the bytes that the client signs for the batch. For one update they are UpdateStatement.
func (b Batch) AppendStatement(to []byte, cluster [32]byte) []byte {
	if len(b) == 1 {
		return AppendUpdateStatement(to, cluster, &b[0])
	}
	to = append(to, domainUpdates...)
	to = append(to, cluster[:]...)
	to = append(to, b[0].Client[:]...)
	to = binary.LittleEndian.AppendUint64(to, b[0].Seq)
	to = binary.LittleEndian.AppendUint16(to, uint16(len(b)))
	h := sha256.New()
	var length [4]byte
	for i := range b {
		binary.LittleEndian.PutUint32(length[:], uint32(len(b[i].Payload)))
		h.Write(length[:])
		h.Write(b[i].Payload)
	}
	return h.Sum(to)
}
