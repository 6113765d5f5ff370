package gateway_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// viewing connects to a replica that uses views, has executed one ordinal, and returns a query's period as the result.
func viewing(t *testing.T, protocol string) *peer {
	c := withReaders(t, 0)
	c.Replicas[0].OnQuery = func(q clientwire.Query, a clientwire.Answer, say func(clientwire.Answer)) {
		a.Status, a.Result, a.Views = clientwire.Answered, []byte(q.Period.String()), true
		say(a)
	}
	c.Replicas[0].Skip(1)
	p := knock(t, c.Replicas[0], "alice", protocol)
	p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
	p.frame() // Welcome
	p.frame() // Progress
	return p
}

func TestAlignedQuery(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := viewing(t, clientwire.ViewALPN)
		for _, period := range []time.Duration{0, clientwire.ShortestPeriod, 0, clientwire.LongestPeriod} {
			p.send(clientwire.AppendQuery(nil, &clientwire.Query{Number: 1, AtLeast: 1, Period: period}))
			if a := p.answer(); string(a.Result) != period.String() || !a.Views {
				t.Errorf("a query with the period %v got %q and the flag %v", period, a.Result, a.Views)
			}
		}
		invalid := clientwire.AppendQuery(nil, &clientwire.Query{Period: clientwire.LongestPeriod})
		invalid[len(invalid)-1]++
		p.send(invalid)
		if j := p.reject(); j.Code != clientwire.BadFrame {
			t.Errorf("a level above the highest got %+v", j)
		}
	})
}

// A client of an earlier release would close its connection on an unknown flag. Only its later rounds are aligned.
func TestOlderConnectionToReplicaWithViews(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := viewing(t, clientwire.FailureALPN)
		for _, c := range []struct {
			name            string
			number, atLeast uint64
			want            time.Duration
		}{
			{"first round", 1, 0, 0},
			{"first round with a floor", 2, 1, 0},
			{"later round", 1, 1, clientwire.ShortestPeriod},
			{"repeated wait for an ordinal", 2, 2, 0},
		} {
			if a := p.query(c.number, c.atLeast, "q").answer(); string(a.Result) != c.want.String() || a.Views {
				t.Errorf("%s: got the period %s and the flag %v, want %v and no flag", c.name, a.Result, a.Views, c.want)
			}
		}
		p.send(clientwire.AppendQuery(nil, &clientwire.Query{Period: clientwire.ShortestPeriod}))
		if j := p.reject(); j.Code != clientwire.BadFrame {
			t.Errorf("an AlignedQuery got %+v", j)
		}
	})
}
