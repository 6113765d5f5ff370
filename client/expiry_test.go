package client

import (
	"testing"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/outcome"
)

// The client has seen ordinal 10 of epoch 2, and submits an update with or without connections.
func TestExclusionAcrossEpochs(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		since         [2]uint32 // of r1 and r2, which run epoch 3
		before        uint64
		resumed, want bool
	}{
		"ordinary change":     {[2]uint32{1, 2}, 1, false, true},
		"perhaps restored":    {[2]uint32{1, 2}, 11, false, false},
		"perhaps used":        {[2]uint32{2, 2}, 12, false, false},
		"reset":               {[2]uint32{3, 3}, 1, false, false},
		"r1 conceals a reset": {[2]uint32{2, 3}, 1, false, false},
		"resumed":             {[2]uint32{2, 2}, 1, true, false},
	} {
		for _, connected := range []bool{true, false} {
			c := unconnected(t, 8)
			if c.reports.reach(outcome.Position{Epoch: 2, Ordinal: 10}); !connected {
				c.locate(nil)
			}
			p := &Pending{seq: 1, again: x.resumed}
			c.add(p)
			p.anew()
			for i, since := range x.since {
				f := clientwire.Refused{Why: clientwire.Expired, Before: x.before, Since: since}
				p.update.Refuse(c.group(), outcome.Source{Replica: c.links[i].id, Epoch: 3}, f)
			}
			if got := p.update.State() == outcome.Excluded; got != x.want {
				t.Errorf("%s, connected %v: excluded %v", name, connected, got)
			}
		}
	}
}

// The client knows ordinal 52 from r3 and r4. r1 and r2 then say that the number was used by ordinal 4.
func TestOnlyAnEarlierReportOfTheConnectionExcludes(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		before          uint64 // the report of r1 and r2 before the update; 0 if they were not connected
		reconnect, want bool
	}{
		"same connection":          {4, false, true},
		"restored during the call": {52, true, false},
		"restored before the call": {3, false, false},
		"never reached":            {0, false, false},
	} {
		for _, why := range []clientwire.Why{0, clientwire.Duplicate, clientwire.Expired} {
			c := unconnected(t, 8)
			progress := func(l *link, ordinal uint64) {
				c.reported(l, report{epoch: 1, Progress: clientwire.Progress{Ordinal: ordinal, Writes: true}})
			}
			for i, ordinal := range []uint64{x.before, x.before, 52, 52} {
				if ordinal != 0 {
					progress(c.links[i], ordinal)
				}
			}
			p, _ := c.SubmitAsync(t.Context(), nil)
			for _, l := range c.links[:2] {
				if x.reconnect {
					c.linkDown(l)
				}
				if progress(l, 60); why == 0 {
					c.reply(l, &clientwire.Reply{Seq: p.seq, Epoch: 1, Ordinal: 4, Payload: p.update.Payload}, [32]byte{})
				} else {
					c.refused(l, clientwire.Refused{Seq: p.seq, Why: why, Before: 5})
				}
			}
			want := outcome.Expired
			if x.want {
				want = outcome.Excluded
			}
			if p.update.Settle(c.group()); p.update.State() != want {
				t.Errorf("%s, refusal %d: state %d, want %d", name, why, p.update.State(), want)
			}
		}
	}
}
