package follower

import (
	"encoding/binary"
	"errors"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Topic is what a question is about. Numbers are never reused.
type Topic uint8

// The topics.
const (
	Marks       Topic = iota + 1 // the replica's mark; it need not answer
	Digests                      // of the ordinals from one on; the answer waits until there is one
	Records                      // from one on; likewise
	Checkpoints                  // the newest stable one that the replica has
	Blocks                       // no question, and no answer: a frame of package transfer
)

// Limits of an answer.
const (
	MostDigests = 256
	// BatchBytes is how many bytes of records a replica sends at once, and one record more.
	BatchBytes = 1 << 20
	// RecordBytes is what a record takes besides its payload.
	RecordBytes = 4 + 8 + 4 + 4 + 1 + 32 + 8 + 8 + 4
)

// Question is what a follower asks one replica.
type Question struct {
	To      group.ID
	Topic   Topic
	Number  uint64 // which the answer has, too; that of a later question is higher
	Ordinal uint64 // Digests, Records: the first that is wanted
	Index   uint32 // Records: the first of that ordinal. Digests: 0 or AskDue
}

// Digest names the stream up to an ordinal.
type Digest struct {
	Sum   [32]byte // see app.Chain
	Bytes uint64   // of the ordinal's own records
}

// Checkpoint is a state that a follower can go on from. The zero Checkpoint is the beginning of the stream.
type Checkpoint struct {
	Ordinal  uint64
	Digest   wire.Digest // of the checkpoint
	Sum      [32]byte    // of the stream up to it
	Records  uint32      // of that ordinal
	Snapshot bool        // it has one of the application
	Inside   bool        // it does not begin an epoch; not transmitted, and set only to install it
}

// Answer is what a replica says. One without digests or records says that the replica has forgotten them.
type Answer struct {
	Topic      Topic
	Number     uint64
	Mark       uint64
	Digests    []Digest
	Records    []app.Record
	Checkpoint Checkpoint
}

// Size is how many bytes records take.
func Size(records []app.Record) (bytes uint64) {
	for i := range records {
		bytes += uint64(RecordBytes + len(records[i].Payload))
	}
	return bytes
}

// Batch is what a replica answers to a question for records, of those that it has from the question's ordinal on.
func (q *Question) Batch(records []app.Record) []app.Record {
	if len(records) == 0 || q.Index < 1 || q.Index > records[0].Total {
		return nil
	}
	records, bytes := records[q.Index-1:], 0
	for i := range records {
		if bytes += RecordBytes + len(records[i].Payload); bytes >= BatchBytes {
			return records[:i+1]
		}
	}
	return records
}

// ErrMalformed says that bytes are no question, or no answer.
var ErrMalformed = errors.New("malformed frame in the reader protocol")

// Append appends the question's one encoding: topic (u8), number, ordinal (u64), index (u32), all little-endian.
func (q *Question) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(append(b, byte(q.Topic)), q.Number)
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(b, q.Ordinal), q.Index)
}

// ParseQuestion reads what Append wrote. Any bytes give a question or ErrMalformed.
func ParseQuestion(b []byte) (Question, error) {
	r := wire.NewReader(b)
	q := Question{Topic: Topic(r.U8()), Number: r.U64(), Ordinal: r.U64(), Index: r.U32()}
	if r.Err() != nil || r.Len() > 0 || q.Topic < Marks || q.Topic > Checkpoints ||
		q.Ordinal == 0 && (q.Topic == Digests || q.Topic == Records) {
		return Question{}, ErrMalformed
	}
	return q, nil
}

// Append appends the answer's one encoding: topic (u8), number (u64), and the fields of what belongs to that topic.
// Records are as the stream's digest has them.
func (a *Answer) Append(b []byte) []byte {
	u64 := binary.LittleEndian.AppendUint64
	b = u64(append(b, byte(a.Topic)), a.Number)
	switch c := &a.Checkpoint; a.Topic {
	case Marks:
		b = u64(b, a.Mark)
	case Digests:
		for i := range a.Digests {
			b = u64(append(b, a.Digests[i].Sum[:]...), a.Digests[i].Bytes)
		}
	case Records:
		for i := range a.Records {
			b = a.Records[i].AppendCanonical(b)
		}
	case Checkpoints:
		b = append(append(u64(b, c.Ordinal), c.Digest[:]...), c.Sum[:]...)
		if b = append(binary.LittleEndian.AppendUint32(b, c.Records), 0); c.Snapshot {
			b[len(b)-1] = 1
		}
	}
	return b
}

// ParseAnswer reads what Append wrote. Payloads are parts of b. Any bytes give an answer or ErrMalformed.
func ParseAnswer(b []byte) (Answer, error) {
	r := wire.NewReader(b)
	a := Answer{Topic: Topic(r.U8()), Number: r.U64()}
	switch a.Topic {
	case Marks:
		a.Mark = r.U64()
	case Digests:
		for r.Err() == nil && r.Len() > 0 && len(a.Digests) < MostDigests {
			a.Digests = append(a.Digests, Digest{r.Digest(), r.U64()})
		}
	case Records:
		for r.Err() == nil && r.Len() > 0 {
			a.Records = append(a.Records, app.Record{Epoch: r.U32(), Ordinal: r.U64(), Index: r.U32(), Total: r.U32(),
				Origin: int(r.U8()), Client: r.Digest(), Seq: r.U64(), Time: int64(r.U64()),
				Payload: r.Bytes(int(r.U32()))})
		}
	case Checkpoints:
		a.Checkpoint = Checkpoint{Ordinal: r.U64(), Digest: r.Digest(), Sum: r.Digest(), Records: r.U32()}
		flag := r.U8()
		if a.Checkpoint.Snapshot = flag == 1; flag > 1 {
			return Answer{}, ErrMalformed
		}
	default:
		return Answer{}, ErrMalformed
	}
	if r.Err() != nil || r.Len() > 0 {
		return Answer{}, ErrMalformed
	}
	return a, nil
}
