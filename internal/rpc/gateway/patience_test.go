package gateway_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

func TestPatienceFollowsTheRoundTrip(t *testing.T) {
	const ms = time.Millisecond
	for _, x := range []struct{ setting, roundTrip, want time.Duration }{
		{0, 0, 500 * ms}, {0, 100 * ms, 500 * ms}, {0, 300 * ms, 1500 * ms}, {500 * ms, 300 * ms, 500 * ms},
	} {
		vtime.Test(t, func(t *testing.T) {
			c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
				cfg.Patience, cfg.RoundTrip = x.setting, func() time.Duration { return x.roundTrip }
			})
			c.Replicas[0].OnSubmit = func(wire.Update) error { return gateway.ErrOverloaded }
			a := enter(t, c, "alice", false)
			began := time.Now()
			a.submit(1, "x")
			a.refused()
			if took := time.Since(began); took.Truncate(100*ms) != x.want {
				t.Errorf("%v: refused after %v", x, took)
			}
		})
	}
}

// missTurn returns a client that was refused at a full window, and whose turn passed while it was away. The window is
// full again, and the client has just sent so many updates.
func missTurn(t *testing.T, updates uint64, protocols ...string) *peer {
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) { cfg.UpdateBytes = 16 << 10 })
	replica, payload, seq := c.Replicas[0], strings.Repeat("x", 9<<10), uint64(0) // too large for the reserve
	replica.Unfinished.Store(true)
	alice, bob := knock(t, replica, "alice", protocols...), enter(t, c, "bob", false)
	alice.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
	refillWindow := func() {
		replica.Admission().Finish(math.MaxUint64, admission.Speed{})
		for replica.Stats().QueuedBytes == 0 {
			seq++
			bob.submit(seq, payload)
			vtime.Elapse(time.Millisecond)
		}
	}
	refillWindow()
	alice.submit(1, payload)
	alice.wantRefusalAfter(500 * time.Millisecond)
	vtime.Elapse(100 * time.Millisecond)
	refillWindow()
	for i := range updates {
		alice.submit(1+i, payload)
	}
	return alice
}

// nextUpdateExecuted waits for the next result or refusal, and reports whether it is a result.
func (p *peer) nextUpdateExecuted() bool {
	for {
		kind, _ := p.frame()
		executed := kind == clientwire.KindReply || kind == clientwire.KindResult
		if executed || kind == clientwire.KindRefused || kind == clientwire.KindDenied {
			return executed
		}
	}
}

func (p *peer) wantRefusalAfter(want time.Duration) {
	p.t.Helper()
	began := time.Now()
	executed := p.nextUpdateExecuted()
	if took := time.Since(began); executed || took.Truncate(100*time.Millisecond) != want {
		p.t.Errorf("answered after %v (executed: %v), want a refusal after %v", took, executed, want)
	}
}

// The held place is for one update. No update waits longer for its refusal, because FailFast waits for every replica.
func TestRefusedClientKeepsItsPlace(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		for _, protocols := range [][]string{nil, {clientwire.OutcomeALPN}} {
			alice, began := missTurn(t, 2, protocols...), time.Now()
			if !alice.nextUpdateExecuted() {
				t.Fatal("the client was refused again")
			}
			if alice.nextUpdateExecuted() || time.Since(began).Truncate(100*time.Millisecond) != 500*time.Millisecond {
				t.Errorf("the second update ended after %v, want a refusal after 0.5 s", time.Since(began))
			}
		}
	})
}
