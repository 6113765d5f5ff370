package appsocket

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/frame"
)

// AppendQuery appends the frame of a query.
func AppendQuery(b, payload []byte) []byte {
	b, start := frame.Begin(b, KindQuery)
	return frame.End(append(b, payload...), start)
}

// Queries are several queries, of which the application answers the first and as many more as Budget allows.
type Queries struct {
	Budget   time.Duration
	Payloads [][]byte
}

// Append appends the frame of q.
func (q Queries) Append(b []byte) []byte {
	b, start := frame.Begin(b, KindQueries)
	b = binary.LittleEndian.AppendUint32(b, uint32(max(q.Budget, 0).Microseconds()))
	for _, payload := range q.Payloads {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(payload))), payload...)
	}
	return frame.End(b, start)
}

// ParseQueries is total. The payloads belong to body.
func ParseQueries(body []byte) (Queries, error) {
	c := frame.Read(body)
	q := Queries{Budget: time.Duration(c.U32()) * time.Microsecond}
	for c.Len() > 0 && len(q.Payloads) < maxQueries {
		q.Payloads = append(q.Payloads, c.Bytes(int(c.U32())))
	}
	if c.Len() > 0 || len(q.Payloads) == 0 {
		return Queries{}, fmt.Errorf("a frame of queries must have 1 to %d of them", maxQueries)
	}
	return q, c.Done()
}

// Answer is what an application says to a query.
type Answer struct {
	NoQuery bool   // the payload is none
	Failed  bool   // the application panicked
	Result  []byte // otherwise
}

// Append appends the frame of a.
func (a Answer) Append(b []byte) []byte {
	b, start := frame.Begin(b, KindAnswer)
	switch {
	case a.Failed:
		return frame.End(append(b, 2), start)
	case a.NoQuery:
		return frame.End(append(b, 1), start)
	}
	return frame.End(append(append(b, 0), a.Result...), start)
}

// question is the one frame of queries that a process has to answer. It is under the server's lock.
type question struct {
	Queries
	sent, done bool
	results    [][]byte // as AskSeveral returns them
	size       int      // of the results
}

// Mute reports whether a process is attached that answers no queries.
func (s *Server) Mute() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owner != nil && !s.owner.queries
}

// Ask has the attached process answer a query, between two calls of Deliver; ok is false if that says that it is none.
// asked is false if there is no process that answers queries and has exactly the state after the last record, or if it
// leaves. Nobody waits for the next one, and that is not given a query which may have ended this one.
func (s *Server) Ask(payload []byte) (result []byte, ok, asked bool) {
	results := s.AskSeveral([][]byte{payload}, 0)
	if len(results) == 0 {
		return nil, false, false
	}
	return results[0], results[0] != nil && !s.QueryFailed(results[0]), true
}

// failedQuery stands for the result of a query that failed. It is recognized by its address.
var failedQuery = []byte{0}

// QueryFailed reports whether a result of Ask or AskSeveral stands for a query that failed.
func (*Server) QueryFailed(result []byte) bool {
	return len(result) == 1 && &result[0] == &failedQuery[0]
}

// QueryRoom is how many queries AskSeveral should be given: about twice as many as the process has had time for. Slow
// and large queries are therefore not sent repeatedly.
func (s *Server) QueryRoom() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner == nil || !s.owner.several {
		return 1
	}
	return max(s.owner.room, 1)
}

// AskSeveral is Ask for the first payload and, in the same round trip, for as many more as the process begins within
// the budget. It returns their results, with nil for a payload that is no query, or none if the process was not asked.
func (s *Server) AskSeveral(payloads [][]byte, budget time.Duration) [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.owner
	if !s.current() || !o.queries {
		return nil
	}
	count := 1
	for size := len(payloads[0]); o.several && count < min(len(payloads), maxQueries); count++ {
		if size += len(payloads[count]); size > recordsSize {
			break
		}
	}
	q := &question{Queries: Queries{budget, payloads[:count]}}
	o.question = q
	s.wake()
	for !q.done && s.owner == o && s.wait(s.closed) {
	}
	if o.question = nil; !q.done {
		return nil
	}
	if len(q.results) < len(payloads) {
		o.room = 0
	}
	o.room = min(max(o.room, 2*len(q.results)), maxQueries)
	return q.results
}

// ask appends the queries that the process has not been sent, if there are any, and before them the version as which
// the process would deal with the next record. The caller holds the server's lock.
func (o *owner) ask(buf []byte) ([]byte, error) {
	q := o.question
	if q == nil || q.sent {
		return buf, nil
	}
	buf, err := o.act(buf, &app.Record{Ordinal: o.server.last.Ordinal + 1})
	if err != nil {
		return buf, err
	}
	q.sent = true
	if len(q.Payloads) == 1 {
		return AppendQuery(buf, q.Payloads[0]), nil
	}
	return q.Append(buf), nil
}

// answered is what the process says to a query.
func (o *owner) answered(body bodyReader) error {
	a, err := body.answer()
	if err != nil {
		return err
	}
	s := o.server
	s.mu.Lock()
	defer s.mu.Unlock()
	q := o.question
	switch {
	case q == nil || !q.sent || q.done || len(q.results) == len(q.Payloads):
		return violation("an answer to a query that was not sent")
	case q.size > MaxResult:
		return violation("an answer after results of more than %d bytes; send Answered instead", MaxResult)
	case a.NoQuery:
		a.Result = nil
	case a.Failed:
		a.Result = failedQuery
	}
	q.results, q.size = append(q.results, a.Result), q.size+len(a.Result)
	if len(q.Payloads) == 1 {
		q.done = true
		s.wake()
	}
	return nil
}

// endAnswers handles KindAnswered.
func (o *owner) endAnswers(body []byte) error {
	s := o.server
	s.mu.Lock()
	defer s.mu.Unlock()
	q := o.question
	if q == nil || q.done || len(q.results) == 0 || len(body) > 0 {
		return errors.New("an Answered frame must be empty, and follow at least one answer to Queries")
	}
	q.done = true
	s.wake()
	return nil
}
