package preorder

import "github.com/primebft/prime/internal/proto/wire"

// What this replica said in an earlier life is taken as it was; false: what that rests on is not here.

// Introduced is what a log has of an own request: its updates are the first of those that waited.
type Introduced struct {
	Seq       uint64
	Updates   int   // of own clients
	Transfer  bool  // a transfer point comes before them
	NotBefore int64 // see wire.PreorderRequest
}

// RequestSent says that this replica introduced a request, and returns that.
func (s *State) RequestSent(i Introduced) (*wire.PreorderRequest, bool) {
	if i.Seq != s.sent+1 || i.Updates > len(s.pending) {
		return nil, false
	}
	m := &wire.PreorderRequest{Seq: i.Seq, NotBefore: i.NotBefore}
	if i.Transfer {
		m.Updates = append(m.Updates, wire.Update{})
	}
	m.Updates = append(m.Updates, s.pending[:i.Updates]...)
	s.pendingBytes, s.pendingChecks = s.pendingBytes-cost(m.Updates), s.pendingChecks-m.Checks()
	s.pending, s.ordinary = s.pending[i.Updates:], 0
	s.sent = i.Seq
	return m, true
}

// AckSent says that this replica acknowledged requests to everybody.
func (s *State) AckSent(m *wire.PreorderAck) bool {
	for k := range m.Parts {
		p := &m.Parts[k]
		l := &s.lanes[p.ID.Origin.Index()]
		at := l.slots.At(p.ID.Seq)
		here := at != nil && at.request != nil && at.request.Digest == p.Digest
		if p.ID.Seq > l.held || !here && p.ID.Seq > l.executed {
			return false
		}
		l.acked = max(l.acked, p.ID.Seq)
	}
	return true
}

// SummarySent says that this replica made a summary: numbers, times and vectors never fall.
func (s *State) SummarySent(m *wire.Summary) bool {
	if m.Number <= s.number {
		return false
	}
	s.number, s.lastTime, s.summarized = m.Number, m.Time, m.Vector
	_, ready := s.Ready(m.Vector)
	return ready
}

// Take queues updates without checking any limit, such as those that this replica accepted before a restart.
func (s *State) Take(updates []wire.Update) {
	s.pending = append(s.pending, updates...)
	s.pendingBytes, s.pendingChecks = s.pendingBytes+cost(updates), s.pendingChecks+wire.Signatures(updates)
}

// TransferWaits reports whether a transfer point waits to be introduced.
func (s *State) TransferWaits() bool { return len(s.pending) > 0 && s.pending[0].TransferPoint() }
