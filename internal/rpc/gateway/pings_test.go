package gateway_test

import (
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// ping sends a Ping.
func (p *peer) ping(number uint64) {
	p.t.Helper()
	p.send(clientwire.AppendPing(nil, clientwire.KindPing, number))
}

// pong expects a Pong.
func (p *peer) pong(want uint64) {
	p.t.Helper()
	kind, body := p.frame()
	if number, err := clientwire.ParsePing(body); kind != clientwire.KindPong || err != nil || number != want {
		p.t.Fatalf("kind %d, number %#x, %v; want a Pong with %#x", kind, number, err, want)
	}
}

// TestQuestionsAreLimited: a client that asks how to number updates, again and again, has one question at the replica,
// and gets one answer; then it may ask again.
func TestQuestionsAreLimited(t *testing.T) { vtime.Test(t, testQuestionsAreLimited) }

func testQuestionsAreLimited(t *testing.T) {
	c := gatewaytest.New(t, one(), nil)
	asked := make(chan func(uint64), 100)
	c.Replicas[0].OnNumbers = func(_ wire.ClientID, then func(uint64)) { asked <- then }
	p := enter(t, c, "alice", false)
	for round := range uint64(2) {
		for range cap(asked) / 2 {
			p.ping(clientwire.Numbers)
		}
		p.ping(1)
		p.pong(1) // after it has read all of them
		if len(asked) != 1 {
			t.Fatalf("%d questions are open", len(asked))
		}
		(<-asked)(70 + round)
		p.pong(clientwire.Numbers | (70 + round))
	}
	p.ping(2)
	p.pong(2) // and not one more answer
}

// TestOneClientsWord: a client that says without end that results differ does not hide that others say it, and what it
// says of updates that it never had counts for nothing.
func TestOneClientsWord(t *testing.T) { vtime.Test(t, testOneClientsWord) }

func testOneClientsWord(t *testing.T) {
	c := gatewaytest.New(t, one(), nil)
	says := func(p *peer, seq uint64, ordinal uint64, clients int) {
		t.Helper()
		p.ping(clientwire.Differs | seq)
		p.pong(clientwire.Differs | seq)
		if o, n := c.Replicas[0].Differ(); o != ordinal || n != clients {
			t.Errorf("%d clients, ordinal %d; want %d, %d", n, o, clients, ordinal)
		}
	}
	liar, honest := enter(t, c, "liar", false), enter(t, c, "honest", false)
	says(liar, 7, 0, 0)
	liar.submit(7, "a")
	liar.reply()
	says(liar, 7, 1, 1)
	says(liar, 7, 1, 1)
	honest.submit(3, "b")
	honest.reply()
	says(honest, 3, 2, 2)
}
