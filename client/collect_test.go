package client_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

func dialForReceipts(t *testing.T, c *changing) *client.Client {
	cfg := client.FromCluster(c.first(), gatewaytest.Key("alice"))
	cfg.Receipts, cfg.Home = true, 1
	conn := dial(t, cfg)
	all(t, conn)
	return conn
}

// submitAtOnce fails if Submit waits for more than f+1 replicas.
func submitAtOnce(t *testing.T, conn *client.Client, payload []byte) client.Result {
	t.Helper()
	began := time.Now()
	r, err := conn.Submit(t.Context(), payload)
	if took := time.Since(began); err != nil || took >= 10*time.Millisecond {
		t.Fatalf("Submit took %s: %v", took, err)
	}
	return r
}

// wantCollected checks the signers that Collect returns, and how long it waits.
func wantCollected(ctx context.Context, t *testing.T, r client.Result, wait time.Duration, want ...int) {
	t.Helper()
	began, signed := time.Now(), *r.Signed
	signed.Signatures = r.Signed.Collect(ctx)
	took := time.Since(began).Round(10 * time.Millisecond)
	r.Signed = &signed
	signers(t, r)
	var got []int
	for _, s := range signed.Signatures {
		got = append(got, s.Replica)
	}
	if !slices.Equal(got, want) || took != wait {
		t.Errorf("signed by %v after %s, want %v after %s", got, took, want, wait)
	}
}

// ignoreUpdates keeps a replica that has withheld its reply from refusing the resubmission.
func ignoreUpdates(r *gatewaytest.Replica) {
	r.OnSubmit = func(wire.Update) error { return gatewaytest.ErrSwallow }
}

// replyLate has a replica reply after 50 ms, with an edited reply.
func replyLate(r *gatewaytest.Replica, edit func(*reply.Reply)) {
	r.OnReply = func(p *reply.Reply) bool {
		edit(p)
		time.AfterFunc(50*time.Millisecond, func() { r.Replies().Put([]reply.Reply{*p}) })
		return false
	}
}

func TestCollectKeepsMatchingSignatures(t *testing.T) {
	for name, test := range map[string]struct {
		edit func(*reply.Reply)
		want []int
	}{
		"correct":         {func(*reply.Reply) {}, []int{1, 2, 3, 4}},
		"another result":  {func(p *reply.Reply) { p.Result = []byte("false") }, []int{1, 2, 3}},
		"another payload": {func(p *reply.Reply) { p.Payload = reply.Sum([]byte("y")) }, []int{1, 2, 3}},
		"no payload":      {func(p *reply.Reply) { p.Payload = wire.Digest{} }, []int{1, 2, 3}},
	} {
		vtime.Run(t, name, func(t *testing.T) {
			c := newChanging(t)
			replyLate(c.Replicas[3], test.edit)
			conn := dialForReceipts(t, c)
			r := submitAtOnce(t, conn, []byte("x"))
			wantCollected(t.Context(), t, r, 50*time.Millisecond, test.want...)
			vtime.Elapse(time.Minute)
			wantCollected(t.Context(), t, r, 0, test.want...)
			if len(test.want) < 4 { // a useless reply earns no further wait
				wantCollected(t.Context(), t, submitAtOnce(t, conn, []byte("x")), 0, test.want...)
			}
		})
	}
}

func TestCollectWaitsOnceForSilentReplica(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newChanging(t)
		var silent atomic.Bool
		c.Replicas[3].OnReply = func(*reply.Reply) bool { return !silent.Load() }
		ignoreUpdates(c.Replicas[3])
		conn := dialForReceipts(t, c)
		for range 2 {
			vtime.Elapse(10 * time.Second)
			silent.Store(true)
			short, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
			wantCollected(short, t, submitAtOnce(t, conn, nil), 30*time.Millisecond, 1, 2, 3)
			cancel()
			wantCollected(t.Context(), t, submitAtOnce(t, conn, nil), 500*time.Millisecond, 1, 2, 3)
			wantCollected(t.Context(), t, submitAtOnce(t, conn, nil), 0, 1, 2, 3)
			silent.Store(false)
			r := submitAtOnce(t, conn, nil)
			vtime.Elapse(time.Millisecond)
			wantCollected(t.Context(), t, r, 0, 1, 2, 3, 4)
		}
		c.Replicas[3].Close()
		vtime.Elapse(time.Second)
		wantCollected(t.Context(), t, submitAtOnce(t, conn, nil), 0, 1, 2, 3)
	})
}

func TestCollectLimitsDelayByLateReplica(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newChanging(t)
		late := c.Replicas[3]
		ignoreUpdates(late)
		late.OnReply = func(p *reply.Reply) bool {
			time.AfterFunc(490*time.Millisecond, func() { late.Replies().Put([]reply.Reply{*p}) })
			return false
		}
		conn := dialForReceipts(t, c)
		for range 2 {
			wantCollected(t.Context(), t, submitAtOnce(t, conn, nil), 490*time.Millisecond, 1, 2, 3, 4)
			for range 3 {
				wantCollected(t.Context(), t, submitAtOnce(t, conn, nil), 100*time.Millisecond, 1, 2, 3)
			}
			vtime.Elapse(10 * time.Second)
		}
	})
}

func TestRefusalEndsCollect(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newChanging(t)
		replyLate(c.Replicas[3], func(p *reply.Reply) { p.Refused = effect.Duplicate })
		wantCollected(t.Context(), t, submitAtOnce(t, dialForReceipts(t, c), nil), 50*time.Millisecond, 1, 2, 3)
	})
}

// Replicas repeat a stored result only on request.
func TestCollectAfterResume(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newChanging(t)
		conn := dialForReceipts(t, c)
		seq := submitAtOnce(t, conn, []byte("x")).Seq
		vtime.Elapse(time.Millisecond)
		p, err := conn.Resume(t.Context(), seq, []byte("x"), client.Urgent())
		if err != nil {
			t.Fatal(err)
		}
		r, err := p.Result()
		if err != nil {
			t.Fatal(err)
		}
		wantCollected(t.Context(), t, r, 100*time.Millisecond, 1, 2, 3, 4)
		if c.Executed() != 1 {
			t.Errorf("%d updates were executed", c.Executed())
		}
	})
}

// A silent replica cannot make the client keep more than 16 MiB of answered updates.
func TestCollectionsAreLimited(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newChanging(t)
		for _, r := range c.Replicas[:2] {
			r.OnReply = func(p *reply.Reply) bool { p.Result = nil; return true }
		}
		replyLate(c.Replicas[2], func(p *reply.Reply) { p.Result = nil })
		c.Replicas[3].OnReply = func(*reply.Reply) bool { return false }
		ignoreUpdates(c.Replicas[3])
		const fitting = 256 // each counts 4 KiB more, and the header of its frame
		conn, payload := dialForReceipts(t, c), make([]byte, 60<<10-200)
		var results []client.Result
		for range fitting + 1 {
			results = append(results, submitAtOnce(t, conn, payload))
		}
		vtime.Elapse(time.Second)
		wantCollected(t.Context(), t, results[fitting-1], 0, 1, 2, 3)
		wantCollected(t.Context(), t, results[fitting], 0, 1, 2)
		wantCollected(t.Context(), t, submitAtOnce(t, conn, payload), 500*time.Millisecond, 1, 2, 3)
	})
}
