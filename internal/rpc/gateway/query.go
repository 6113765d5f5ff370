package gateway

import (
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// admit finds out what the key of a session may do; false if nothing. A key that may only read is let in only on a
// connection that knows queries: any other client would not understand why its updates are refused.
func (s *session) admit() bool {
	cfg := &s.g.cfg
	protocol := s.conn.ConnectionState().NegotiatedProtocol
	s.queries = clientwire.HasQueries(protocol)
	s.outcomes, s.digests = clientwire.HasOutcomes(protocol), clientwire.HasDigests(protocol)
	s.failures, s.views = clientwire.HasFailures(protocol), clientwire.HasViews(protocol)
	s.defers = protocol == clientwire.EpochALPN
	if protocol == clientwire.BatchALPN || s.outcomes && cfg.batching() {
		s.batches = wire.BatchLimits{Updates: min(cfg.BatchUpdates, wire.MaxBatchUpdates), UpdateBytes: cfg.UpdateBytes}
	}
	s.writes = cfg.Admit == nil || cfg.Admit(s.client)
	s.reads = s.queries && cfg.AdmitReader != nil && cfg.AdmitReader(s.client)
	return s.writes || s.reads
}

// query reads one query, whose frame has size bytes after the header. A payload that will not be accepted is skipped,
// not held. The backend limits how many wait: to read no further would hold up the client's updates, too.
func (s *session) query(kind clientwire.Kind, size int) error {
	prefixSize, parse := clientwire.QueryPrefix, clientwire.ParseQuery
	if kind == clientwire.KindAlignedQuery {
		prefixSize, parse = clientwire.AlignedQueryPrefix, clientwire.ParseAlignedQuery
	}
	prefix, err := s.in.Peek(min(size, prefixSize))
	if err != nil {
		return err
	}
	q, err := parse(prefix)
	if err != nil {
		return err
	}
	number, why := q.Number, clientwire.Status(0)
	switch {
	case !s.reads:
		why = clientwire.NotReader
	case size-len(prefix) > s.g.cfg.UpdateBytes:
		why = clientwire.QueryTooBig
	}
	if why != 0 {
		s.answer(number, clientwire.Answer{Status: why})
		_, err = s.in.Discard(size)
		return err
	}
	if _, err = s.in.Discard(len(prefix)); err != nil {
		return err
	}
	q.Payload = make([]byte, size-len(prefix))
	if err = s.idle.ReadBody(s.in, q.Payload); err != nil {
		return err
	}
	if !s.views && s.repeats(q) {
		q.Period = clientwire.ShortestPeriod
	}
	s.lastQuery = max(s.lastQuery, number)
	s.g.backend.Query(s.client, q, func(a clientwire.Answer) { s.answer(number, a) })
	return nil
}

// repeats reports whether a query looks like a later round after unequal answers. For a client that cannot ask for a
// common ordinal, the replica then chooses one, before that client submits the query as an update. A first round, or a
// wait for a future ordinal, is not delayed.
func (s *session) repeats(q clientwire.Query) bool {
	return q.Number <= s.lastQuery && 0 < q.AtLeast && q.AtLeast <= s.g.replies.Progress().Ordinal
}

// answer queues an answer for the client, and does not block. A result for which the outbox has no space is replaced by
// Busy, and the client asks again.
func (s *session) answer(number uint64, a clientwire.Answer) {
	a.Number, a.Epoch, a.Views = number, s.g.cfg.Epoch, a.Views && s.views
	switch size := len(a.Result); {
	case a.Status == clientwire.QueryFailed && !s.failures: // an unknown status would end the connection
		a.Status = clientwire.NoQuery
	case size > clientwire.MaxResult:
		a.Status, a.Result = clientwire.AnswerTooBig, nil
	case size > 0 && !s.out.takesAnswer(size):
		a.Status, a.AsOf, a.Result = clientwire.Busy, 0, nil
	}
	s.out.append(func(b []byte) []byte { return clientwire.AppendAnswer(b, &a) })
}
