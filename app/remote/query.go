package remote

import (
	"fmt"
	"runtime/debug"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// answer has the application answer a query.
func (s *session) answer(w *wire, payload []byte) error {
	a, ok := s.app.(app.Querier)
	if !ok {
		return fmt.Errorf("%w: it sent a query", ErrRefused)
	}
	result, ok := s.query(a, payload)
	result = result[:min(len(result), appsocket.MaxResult+1)] // enough for the replica to say that it is too large
	s.out = appsocket.Answer{NoQuery: !ok, Result: result}.Append(s.out[:0])
	if err := s.checkDatabase(w); err != nil {
		return err
	}
	return w.write(s.out)
}

// query is one call of Query, in which a panic counts as no query, as it does in a replica.
func (s *session) query(a app.Querier, payload []byte) (result []byte, ok bool) {
	defer func() {
		if p := recover(); p != nil && !s.panicked {
			s.panicked = true
			s.options.Log.Error("the application panicked in a query, which is left unanswered; this is logged once",
				"error", p, "stack", string(debug.Stack()))
		}
	}()
	return a.Query(payload)
}
