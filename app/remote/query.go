package remote

import (
	"fmt"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/stack"
)

// answer has the application answer a frame of one query or of several.
func (s *session) answer(w *wire, kind byte, body []byte) (err error) {
	a, ok := s.app.(app.Querier)
	if !ok {
		return fmt.Errorf("%w: it sent a query", ErrRefused)
	}
	q, began := appsocket.Queries{Payloads: [][]byte{body}}, time.Now()
	if kind == appsocket.KindQueries {
		if q, err = appsocket.ParseQueries(body); err != nil {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
	}
	s.out = s.out[:0]
	for _, payload := range q.Payloads {
		s.out = s.query(a, payload).Append(s.out)
		if len(s.out) > appsocket.MaxResult || time.Since(began) >= q.Budget {
			break
		}
	}
	if kind == appsocket.KindQueries {
		s.out = appsocket.AppendEmpty(s.out, appsocket.KindAnswered)
	}
	if err := s.checkDatabase(w); err != nil {
		return err
	}
	return w.write(s.out)
}

// query is one call of Query. A panic fails only that query, as it does in a replica.
func (s *session) query(a app.Querier, payload []byte) (answer appsocket.Answer) {
	answer = appsocket.Answer{Failed: s.failures, NoQuery: !s.failures} // unless Query returns
	defer func() {
		if p := recover(); p != nil && !s.panicked {
			s.panicked = true
			s.options.Log.Error("the application panicked in a query, whose caller gets an error; this is logged once",
				"error", p, "stack", string(stack.Trace()))
		}
	}()
	result, ok := a.Query(payload)
	result = result[:min(len(result), appsocket.MaxResult+1)] // enough for the replica to say that it is too large
	return appsocket.Answer{NoQuery: !ok, Result: result}
}
