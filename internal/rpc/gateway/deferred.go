package gateway

import (
	"io"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// Writing a small result costs much more than encoding it, and a client needs only f+1 of them. It may therefore allow
// the other replicas to defer their results, and write many at once (docs/spec/client-protocol.md).

const (
	// maxDeferred is the number of deferred bytes at which the next result is written with them.
	maxDeferred = 4 << 10
	// A replica defers only under load: for busyOrdinals ordinals after one with at least busyUpdates updates.
	busyUpdates, busyOrdinals = 16, 8
)

// deferredResults is a part of an outbox, and is guarded by its lock.
type deferredResults struct {
	allowed clientwire.Defer
	frames  []byte // charged to the outbox; empty unless outbox.buf is nil
}

// busy notes the position of a new result, and reports whether the cluster is under load.
func (g *Gateway) busy(r *reply.Reply) bool {
	if r.Index >= busyUpdates {
		g.busyUntil.Store(r.Ordinal + busyOrdinals)
	}
	return r.Ordinal <= g.busyUntil.Load()
}

// deferResult encodes a new result without waking the writer, if that is allowed. It reports whether it did.
func (s *session) deferResult(r *reply.Reply) bool {
	if !s.g.busy(r) || s.signed || len(r.Result) > smallResult {
		return false
	}
	o, d := &s.out, &s.out.deferred
	defer s.g.relieve()
	o.mu.Lock()
	defer o.mu.Unlock()
	writeIsDue := o.state != outboxOpen || o.buf != nil || len(d.frames) >= maxDeferred
	if writeIsDue || !d.allowed.Covers(r.Seq) {
		return false
	}
	p, before := answer(r), len(d.frames)
	d.frames = s.appendReply(d.frames, &p)
	o.charge(len(d.frames) - before)
	s.g.stats.deferred.Add(1)
	return true
}

// flushDeferred has the deferred results written. The caller holds o.mu.
func (o *outbox) flushDeferred() {
	if len(o.deferred.frames) > 0 {
		o.queue(func(b []byte) []byte { return b })
	}
}

// allowDeferral has the deferred results written, and sets which later ones may be deferred.
func (o *outbox) allowDeferral(allowed clientwire.Defer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.deferred.allowed = allowed
	o.flushDeferred()
}

// readDefer handles a Defer frame.
func (s *session) readDefer() error {
	var body [clientwire.DeferSize]byte
	if _, err := io.ReadFull(s.in, body[:]); err != nil {
		return err
	}
	allowed, err := clientwire.ParseDefer(body[:])
	if allowed.Limit >= s.g.cfg.LatencyBound { // a faulty replica could delay this client beyond the bound
		allowed = clientwire.Defer{}
	}
	s.out.allowDeferral(allowed)
	return err
}
