package clientwire

import (
	"encoding/binary"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// QueryALPN is the protocol name of a connection on which both sides know queries. A client offers it before ALPN,
// which replicas choose that do not. Only on such a connection are there Query, Answer and the reason NotClient.
const QueryALPN = "prime-query"

// FailureALPN is the protocol name of a connection that has everything of DigestALPN, and the status QueryFailed.
const FailureALPN = "prime-failure"

// QueryPrefix is how many bytes of a Query's body come before the payload.
const QueryPrefix = 8 + 8

const (
	answerMarked = 1 // flag of Answer: it has a mark
	answerViews  = 2 // flag of Answer: the replica uses views
	badStatus    = wire.Malformed("unknown status")
	badAnswer    = wire.Malformed("a field that this answer does not have")
)

// Status is what became of a query at one replica. The numbers are part of the format and are never reused.
type Status uint8

// Statuses 1 to 3 and 9 come from the application, as of an ordinal. 4 and 5 are temporary, and 6 to 8 are lasting.
const (
	Answered     Status = 1 // the result is the application's
	NoQuery      Status = 2 // the application says that the payload is no query
	AnswerTooBig Status = 3 // its result is larger than MaxResult
	NotYet       Status = 4 // it has not come to the ordinal in time or cannot be asked now, or the replica has no mark
	Busy         Status = 5 // too many queries wait, or too many answers have not been read
	NoQuerier    Status = 6 // the application answers no queries
	NotReader    Status = 7 // the key may not read
	QueryTooBig  Status = 8 // the payload is larger than an update may be
	QueryFailed  Status = 9 // the application panicked; sent only with FailureALPN

	lastStatus = QueryFailed
)

// OfState reports whether the application said it, as of an ordinal.
func (s Status) OfState() bool { return s >= Answered && s <= AnswerTooBig || s == QueryFailed }

// Lasting reports whether asking again cannot help until somebody changes something.
func (s Status) Lasting() bool { return s >= NoQuerier && s <= QueryTooBig }

// String is the status for people.
func (s Status) String() string {
	names := [...]string{"no answer", "answered", "no query", "answer too large", "not caught up yet", "too many queries",
		"its application does not support queries", "the key is not an admitted reader", "query too large",
		"the query failed"}
	if int(s) >= len(names) {
		return "unknown status"
	}
	return names[s]
}

// Query is a read that is not ordered.
type Query struct {
	Number  uint64 // the client's, for the Answer
	AtLeast uint64 // the answer is to be as of this ordinal, or a later one
	Payload []byte

	// Period makes it an aligned query, unless it is 0. A replica that uses views answers that as of the next ordinal
	// whose agreed timestamp begins a new period.
	Period time.Duration
}

// Answer is what one replica says to a Query.
type Answer struct {
	Number uint64
	Epoch  uint32 // that the replica runs
	Marked bool
	Mark   uint64 // if Marked: the replica's mark, taken after the query came
	AsOf   uint64 // if Status.OfState: the last ordinal that the application had dealt with
	Status Status
	Result []byte // if Status is Answered
	Views  bool   // the replica answers on views in this epoch; sent only with ViewALPN
}

// AppendQuery appends a Query, or an AlignedQuery if q has a period.
func AppendQuery(b []byte, q *Query) []byte {
	if q.Period != 0 {
		return appendAlignedQuery(b, q)
	}
	from := len(b)
	b = binary.LittleEndian.AppendUint64(begin(b, KindQuery), q.Number)
	b = binary.LittleEndian.AppendUint64(b, q.AtLeast)
	return finish(append(b, q.Payload...), from)
}

// ParseQuery reads the body of a Query, or its first QueryPrefix bytes. The payload aliases body.
func ParseQuery(body []byte) (q Query, err error) {
	r := wire.NewReader(body)
	q.Number, q.AtLeast = r.U64(), r.U64()
	r.Check(r.Len() <= MaxPayload, badSize)
	q.Payload = r.Bytes(r.Len())
	return q, r.Done()
}

// AppendAnswer appends an Answer; Result is at most MaxResult bytes.
func AppendAnswer(b []byte, a *Answer) []byte {
	from := len(b)
	b = binary.LittleEndian.AppendUint64(begin(b, KindAnswer), a.Number)
	b = binary.LittleEndian.AppendUint32(b, a.Epoch)
	b = binary.LittleEndian.AppendUint64(append(b, bit(a.Marked)*answerMarked|bit(a.Views)*answerViews), a.Mark)
	b = binary.LittleEndian.AppendUint64(b, a.AsOf)
	return finish(append(append(b, byte(a.Status)), a.Result...), from)
}

// ParseAnswer reads the body of an Answer. Result aliases body.
func ParseAnswer(body []byte) (a Answer, err error) {
	r := wire.NewReader(body)
	a.Number, a.Epoch = r.U64(), r.U32()
	flags := r.U8()
	a.Marked, a.Mark, a.AsOf, a.Status = flags&answerMarked != 0, r.U64(), r.U64(), Status(r.U8())
	a.Views = flags&answerViews != 0
	r.Check(flags&^(answerMarked|answerViews) == 0, badFlags)
	r.Check(a.Status >= Answered && a.Status <= lastStatus, badStatus)
	r.Check(a.Marked || a.Mark == 0, badAnswer)
	r.Check(a.Status.OfState() || a.AsOf == 0, badAnswer)
	r.Check(a.Status == Answered || r.Len() == 0, badAnswer)
	r.Check(r.Len() <= MaxResult, badSize)
	a.Result = r.Bytes(r.Len())
	return a, r.Done()
}
