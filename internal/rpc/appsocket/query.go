package appsocket

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/frame"
)

// AppendQuery appends the frame of a query.
func AppendQuery(b, payload []byte) []byte {
	b, start := frame.Begin(b, KindQuery)
	return frame.End(append(b, payload...), start)
}

// Answer is what an application says to a query.
type Answer struct {
	NoQuery bool   // the payload is none
	Result  []byte // otherwise
}

// Append appends the frame of a.
func (a Answer) Append(b []byte) []byte {
	b, start := frame.Begin(b, KindAnswer)
	if a.NoQuery {
		return frame.End(append(b, 1), start)
	}
	return frame.End(append(append(b, 0), a.Result...), start)
}

// question is the one query that a process has to answer. It is under the server's lock.
type question struct {
	payload []byte
	sent    bool
	answer  *Answer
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
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.owner
	if !s.current() || !o.queries {
		return nil, false, false
	}
	q := &question{payload: payload}
	o.question = q
	s.wake()
	for q.answer == nil && s.owner == o && s.wait(s.closed) {
	}
	if o.question = nil; q.answer == nil {
		return nil, false, false
	}
	return q.answer.Result, !q.answer.NoQuery, true
}

// ask appends the query that the process has not been sent, if there is one, and before it the version as which the
// process would deal with the next record. The caller holds the server's lock.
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
	return AppendQuery(buf, q.payload), nil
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
	if q == nil || !q.sent || q.answer != nil {
		return violation("an answer to a query that was not sent")
	}
	q.answer = &a
	s.wake()
	return nil
}
