package gateway_test

import (
	"testing"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// A batch of empty payloads has a reused number, a retry and a new update. Each gets its own answer.
func TestReusedNumberInABatch(t *testing.T) { vtime.Test(t, testReusedNumberInABatch) }

func testReusedNumberInABatch(t *testing.T) {
	c, p := enterBatching(t, 8, nil)
	c.Replicas[0].OnReply = func(r *reply.Reply) bool {
		r.Payload = reply.Sum(r.Result[len("ok:"):])
		return true
	}
	p.sendBatch(c.ID, 1, 1, 1)
	p.reply()
	p.sendBatch(c.ID, 2, 1, 0)
	p.reply()
	p.sendBatch(c.ID, 1, 3, 0)
	if f := p.refused(); f.Seq != 1 || f.Why != clientwire.Expired {
		t.Errorf("%+v, want update 1 refused as expired", f)
	}
	if retry, fresh := p.reply(), p.reply(); retry.Seq != 2 || fresh.Seq != 3 || c.Executed() != 3 {
		t.Errorf("replies to %d and %d, and %d executed; want 2, 3 and 3", retry.Seq, fresh.Seq, c.Executed())
	}
}
