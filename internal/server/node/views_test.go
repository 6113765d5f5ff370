package node

import (
	"strings"
	"testing"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
)

func leaderOf(c *cluster, view uint64) int { return int(c.Group.Leader(view)) }

// TestDeadLeader: replicas whose leader stops replace it, and say so.
//
//make:test-race
func TestDeadLeader(t *testing.T) { vtime.Test(t, testDeadLeader) }

func testDeadLeader(t *testing.T) {
	c := newCluster(t, 1, 0, nil)
	c.openAll()
	if err := c.run(2, 20); err != nil {
		t.Fatal(err)
	}
	first := c.nodes[1].Status()
	if !first.Installed || first.Leader != leaderOf(c, first.View) {
		t.Errorf("status %+v", first)
	}
	c.nodes[first.Leader-1].CloseNow()
	id := first.Leader%4 + 1 // leads next
	c.seqs[id-1] += 100      // its client has begun anew
	if err := c.run(id, 20); err != nil {
		t.Fatal(err)
	}
	s := c.nodes[id-1].Status()
	if s.View <= first.View || !s.Installed || s.ViewChanges == 0 || s.Leader == first.Leader {
		t.Errorf("status %+v after %+v", s, first)
	}
	for _, line := range []string{"too slow or unreachable; voting to replace it", " turnaround=", " limit=",
		"view change started", "new view installed"} {
		if text := c.logs[id-1].String(); !strings.Contains(text, line) {
			t.Errorf("%q is not in the log: %s", line, text)
		}
	}
}

// TestMaxFrames: every kind of message fits the frames of its class.
func TestMaxFrames(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, nil)
	cfg := c.config(1)
	shared, err := host.NewShared(cfg.Cluster)
	if err != nil {
		t.Fatal(err)
	}
	limits, frame := shared.Wire(), MaxFrame(cfg.Cluster)
	last := wire.Kind(0)
	for k := wire.KindPreorderRequest; k <= wire.LastKind; k++ {
		if k.String() == "unknown" {
			continue
		}
		if last = k; limits.MaxFrame(k) < 1 || limits.MaxFrame(k) > frame(wire.Bounded) {
			t.Errorf("%v has up to %d bytes, BOUNDED frames up to %d", k, limits.MaxFrame(k), frame(wire.Bounded))
		}
	}
	for _, k := range []wire.Kind{wire.KindPing, wire.KindPong, wire.KindSummaryMatrix, wire.KindPrePrepare, wire.KindStateProof,
		wire.KindReplay} {
		if limits.MaxFrame(k) > frame(wire.Timely) {
			t.Errorf("%v has up to %d bytes, TIMELY frames up to %d", k, limits.MaxFrame(k), frame(wire.Timely))
		}
	}
	if last != wire.LastKind || (last+1).String() != "unknown" {
		t.Errorf("the last kind is %v", last)
	}
}
