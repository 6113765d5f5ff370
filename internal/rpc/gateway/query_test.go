package gateway_test

import (
	"crypto/ed25519"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
)

// among admits the keys of these names.
func among(names ...string) func(wire.ClientID) bool {
	return func(id wire.ClientID) bool {
		return slices.ContainsFunc(names, func(name string) bool {
			return id == wire.ClientID(gatewaytest.Key(name).Public().(ed25519.PublicKey))
		})
	}
}

// withReaders is a port at which alice and walter may write, and alice, rita and ruth may read.
func withReaders(t *testing.T, conns int) *gatewaytest.Cluster {
	return gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.Admit, cfg.AdmitReader = among("alice", "walter"), among("alice", "rita", "ruth")
		cfg.Epoch, cfg.Conns = 7, conns
	})
}

// hello begins a connection that knows queries, as a client of an earlier epoch.
func hello(t *testing.T, c *gatewaytest.Cluster, name string) *peer {
	t.Helper()
	p := knock(t, c.Replicas[0], name, clientwire.QueryALPN)
	p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID, Epoch: 1}))
	return p
}

// querier is hello with the Welcome.
func querier(t *testing.T, c *gatewaytest.Cluster, name string) *peer {
	t.Helper()
	p := hello(t, c, name)
	if kind, _ := p.frame(); kind != clientwire.KindWelcome {
		t.Fatalf("%s: first frame is of kind %d", name, kind)
	}
	return p
}

func (p *peer) query(number, atLeast uint64, payload string) *peer {
	p.t.Helper()
	p.send(clientwire.AppendQuery(nil, &clientwire.Query{Number: number, AtLeast: atLeast, Payload: []byte(payload)}))
	return p
}

func (p *peer) answer() clientwire.Answer {
	p.t.Helper()
	kind, body := p.frame()
	a, err := clientwire.ParseAnswer(body)
	if kind != clientwire.KindAnswer || err != nil {
		p.t.Fatalf("kind %d, %v", kind, err)
	}
	return a
}

// A client that has not negotiated the status of a failed query would close its connection on receiving it.
func TestFailedQueryNeedsItsProtocol(t *testing.T) {
	for protocol, want := range map[string]clientwire.Status{
		clientwire.DigestALPN: clientwire.NoQuery, clientwire.FailureALPN: clientwire.QueryFailed,
		clientwire.ViewALPN: clientwire.QueryFailed,
	} {
		vtime.Run(t, protocol, func(t *testing.T) {
			c := withReaders(t, 0)
			c.Replicas[0].OnQuery = func(_ clientwire.Query, a clientwire.Answer, say func(clientwire.Answer)) {
				a.Status, a.Result = clientwire.QueryFailed, nil
				say(a)
			}
			p := knock(t, c.Replicas[0], "alice", protocol)
			p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
			p.frame() // Welcome
			p.frame() // Progress
			if a := p.query(1, 0, "q").answer(); a.Status != want {
				t.Errorf("got the status %q, want %q", a.Status, want)
			}
		})
	}
}

// TestQueries: an answer has the epoch that runs, whatever the client's is; a query that is too large is skipped.
func TestQueries(t *testing.T) { vtime.Test(t, testQueries) }

func testQueries(t *testing.T) {
	p := querier(t, withReaders(t, 0), "alice")
	p.submit(1, "x")
	p.reply()
	a := p.query(5, 0, "q").answer()
	if a.Number != 5 || a.Epoch != 7 || !a.Marked || a.Mark != 1 || a.AsOf != 1 || string(a.Result) != "ok:q" {
		t.Errorf("%+v", a)
	}
	if a := p.query(6, 2, "").answer(); a.Number != 6 || a.Status != clientwire.NotYet || a.Mark != 1 {
		t.Errorf("%+v", a)
	}
	if a := p.query(7, 0, strings.Repeat("x", 64<<10+1)).answer(); a.Number != 7 || a.Status != clientwire.QueryTooBig {
		t.Errorf("%+v", a)
	}
	if a := p.query(8, 0, strings.Repeat("x", 64<<10)).answer(); a.Number != 8 || len(a.Result) != 64<<10+3 {
		t.Error(a.Number, a.Status)
	}
	p.send([]byte{4, 0, 0, 0, byte(clientwire.KindQuery), 1, 2, 3})
	if j := p.reject(); j.Code != clientwire.BadFrame {
		t.Errorf("a short Query: %+v", j)
	}
}

// TestRightsAreApart: to read and to write are two rights, and a client that knows no queries meets nothing new.
func TestRightsAreApart(t *testing.T) { vtime.Test(t, testRightsAreApart) }

func testRightsAreApart(t *testing.T) {
	c := withReaders(t, 0)
	rita := querier(t, c, "rita")
	rita.submit(1, "x")
	if f := rita.refused(); f != (clientwire.Refused{Seq: 1, Why: clientwire.NotClient}) || c.Executed() != 0 {
		t.Errorf("a reader submits: %+v", f)
	}
	if a := rita.query(1, 0, "q").answer(); string(a.Result) != "ok:q" {
		t.Errorf("a reader asks: %+v", a)
	}
	if a := querier(t, c, "walter").query(1, 0, "q").answer(); a.Status != clientwire.NotReader || a.Marked {
		t.Errorf("who is no reader asks: %+v", a)
	}
	if j := hello(t, c, "mallory").reject(); j.Code != clientwire.NotAdmitted {
		t.Errorf("a stranger: %+v", j)
	}
	old := knock(t, c.Replicas[0], "rita")
	old.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
	if j := old.reject(); j.Code != clientwire.NotAdmitted {
		t.Errorf("a reader that knows no queries: %+v", j)
	}
	if j := enter(t, c, "alice", false).query(1, 0, "q").reject(); j.Code != clientwire.BadFrame {
		t.Errorf("a query on a connection that knows none: %+v", j)
	}
}

// TestReadersGiveWay: keys that only read cannot take the places of those that write.
func TestReadersGiveWay(t *testing.T) { vtime.Test(t, testReadersGiveWay) }

func testReadersGiveWay(t *testing.T) {
	c := withReaders(t, 1)
	rita := querier(t, c, "rita")
	if j := hello(t, c, "ruth").reject(); j.Code != clientwire.TooMany {
		t.Errorf("a second reader: %+v", j)
	}
	querier(t, c, "walter")
	if j := rita.reject(); j.Code != clientwire.TooMany {
		t.Errorf("the reader: %+v", j)
	}
	if j := hello(t, c, "alice").reject(); j.Code != clientwire.TooMany {
		t.Errorf("a second writer: %+v", j)
	}
}

// TestReadersDisplaceNoWriter: a client keeps its second connection, against a reader and while a reader has a place.
func TestReadersDisplaceNoWriter(t *testing.T) { vtime.Test(t, testReadersDisplaceNoWriter) }

func testReadersDisplaceNoWriter(t *testing.T) {
	c := withReaders(t, 3)
	first := querier(t, c, "alice")
	querier(t, c, "alice")
	rita := querier(t, c, "rita")
	if j := hello(t, c, "ruth").reject(); j.Code != clientwire.TooMany {
		t.Errorf("a second reader: %+v", j)
	}
	querier(t, c, "walter")
	if a := first.query(1, 0, "q").answer(); a.Status != clientwire.Answered {
		t.Errorf("the client's first connection: %v", a.Status)
	}
	if j := rita.reject(); j.Code != clientwire.TooMany {
		t.Errorf("the reader: %+v", j)
	}
}

// TestLargeAnswers: answers that a client does not read in time are left out, and it keeps its connection.
func TestLargeAnswers(t *testing.T) { vtime.TestOn(t, memnet.New(), testLargeAnswers) }

func testLargeAnswers(t *testing.T) {
	const count = 100
	c, large := withReaders(t, 0), make([]byte, clientwire.MaxResult+1)
	var said atomic.Int64
	c.Replicas[0].OnQuery = func(q clientwire.Query, a clientwire.Answer, say func(clientwire.Answer)) {
		a.Result = large[len(q.Payload):]
		say(a)
		said.Add(1)
	}
	p := querier(t, c, "rita")
	for i := range uint64(count) {
		p.query(i, 0, "x")
	}
	wait.Until(t, "all are answered", func() bool { return said.Load() == count })
	statuses := map[clientwire.Status]int{}
	for range count {
		statuses[p.answer().Status]++
	}
	if len(statuses) != 2 || statuses[clientwire.Answered] == 0 || statuses[clientwire.Busy] == 0 {
		t.Errorf("%v", statuses)
	}
	if a := p.query(count, 0, "").answer(); a.Status != clientwire.AnswerTooBig || !a.Marked {
		t.Errorf("a byte too many: %v", a.Status)
	}
}
