package gateway_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/quota"
)

var deferAll = clientwire.Defer{From: 1, Limit: 400 * time.Millisecond}

// onDeferringPort runs a test with a session that has allowed deferral, and whose result 1 is deferred.
func onDeferringPort(t *testing.T, test func(*idlePort, *peer)) {
	onIdlePort(t, func(r *idlePort) {
		r.next(func(cfg *gateway.Config) {
			cfg.LatencyBound, cfg.Listed = 476*time.Millisecond, func(wire.ClientID) bool { return true }
		})
		p := r.enter("alice")
		p.allow(deferAll)
		r.execute(p, 1)
		r.expectDeferred(1)
		test(r, p)
	})
}

func (p *peer) allow(d clientwire.Defer) {
	p.send(clientwire.AppendDefer(nil, d))
	vtime.Elapse(time.Millisecond)
}

// execute stores a result from a large ordinal.
func (r *idlePort) execute(p *peer, seq uint64) {
	r.Replies().Put([]reply.Reply{{Key: reply.Key{Client: p.id, Seq: seq}, Ordinal: seq, Index: 100}})
	vtime.Elapse(time.Millisecond)
}

func (r *idlePort) expectDeferred(want uint64) {
	r.t.Helper()
	if got := r.Stats().Deferred; got != want {
		r.t.Fatalf("%d results were deferred, want %d", got, want)
	}
}

func (p *peer) expectResult(seq uint64) {
	p.t.Helper()
	_ = p.conn.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	kind, body := p.frame()
	if r, _, err := clientwire.ParseResult(body); kind != clientwire.KindResult || err != nil || r.Seq != seq {
		p.t.Fatalf("a frame of kind %d for number %d, want result %d: %v", kind, r.Seq, seq, err)
	}
}

func TestDeferredResultsPrecedeOtherFrames(t *testing.T) {
	for name, tc := range map[string]struct {
		event func(*idlePort, *peer)
		next  []clientwire.Kind
	}{
		"Defer": {func(_ *idlePort, p *peer) { p.allow(deferAll) }, nil},
		"Ping": {func(_ *idlePort, p *peer) { p.send(clientwire.AppendPing(nil, clientwire.KindPing, 1)) },
			[]clientwire.Kind{clientwire.KindProgress, clientwire.KindPong}},
		"Leave": {func(r *idlePort, _ *peer) { _ = r.Move() }, []clientwire.Kind{clientwire.KindLeave}},
		"malformed Defer": {func(_ *idlePort, p *peer) { p.send(clientwire.AppendPing(nil, clientwire.KindDefer, 1)) },
			[]clientwire.Kind{clientwire.KindReject}},
	} {
		t.Run(name, func(t *testing.T) {
			onDeferringPort(t, func(r *idlePort, p *peer) {
				tc.event(r, p)
				p.expectResult(1)
				p.expect(tc.next...)
				vtime.Elapse(time.Millisecond)
				if unsent := r.UnsentBytes(); unsent != 0 {
					t.Errorf("%d bytes are still charged", unsent)
				}
			})
		})
	}
}

func TestDeferredResultsAreLimited(t *testing.T) {
	onDeferringPort(t, func(r *idlePort, p *peer) {
		for seq := uint64(2); seq <= 100; seq++ {
			if r.execute(p, seq); r.UnsentBytes() > 5<<10 {
				t.Fatalf("%d bytes wait", r.UnsentBytes())
			}
		}
		r.expectDeferred(98)
		for seq := range uint64(80) {
			p.expectResult(seq + 1)
		}
		p.conn.Close()
		vtime.Elapse(time.Millisecond)
		if unsent := r.UnsentBytes(); unsent != 0 {
			t.Errorf("%d bytes are charged after the session", unsent)
		}
	})
}

func TestDeferCoversOnlyLaterNumbersWithinTheBound(t *testing.T) {
	for name, d := range map[string]clientwire.Defer{
		"ended":            {},
		"a later number":   {From: 3, Limit: deferAll.Limit},
		"beyond the bound": {From: 1, Limit: 476 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			onDeferringPort(t, func(r *idlePort, p *peer) {
				p.allow(d)
				r.execute(p, 2)
				p.expectResult(1)
				p.expectResult(2)
			})
		})
	}
}

// A replica that stops reading would not see the client's next Defer.
func TestBackloggedSessionDefersNothing(t *testing.T) {
	onDeferringPort(t, func(r *idlePort, p *peer) {
		r.Work().Charge(quota.Key(p.id), 1<<30)
		p.send(clientwire.AppendSubmit(nil, &clientwire.Submit{Seq: 9}))
		p.expectResult(1)
		p.expect(clientwire.KindPong)
		r.execute(p, 2)
		p.expectResult(2)
	})
}

func TestDeferNeedsItsProtocol(t *testing.T) {
	onIdlePort(t, func(r *idlePort) {
		p := knock(r.t, r.Replica, "alice", clientwire.ViewALPN)
		p.send(r.hello())
		p.allow(deferAll)
		p.expect(clientwire.KindWelcome, clientwire.KindProgress, clientwire.KindReject)
	})
}
