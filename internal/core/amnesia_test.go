package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// recorder is a replica whose inputs are kept, as the log of a durable replica has them.
type recorder struct {
	core.Machine
	log []recorded
}

type recorded struct {
	now clock.Instant
	in  core.Input
}

func (m *recorder) Step(now clock.Instant, in core.Input, out *effect.Output) {
	m.log = append(m.log, recorded{now, in})
	m.Machine.Step(now, in, out)
}

// restored is the replica that a start makes of a log; none: its disk was lost.
func restored(t *testing.T, g group.Group, id group.ID, log []recorded) *core.Replica {
	t.Helper()
	r, err := core.New(core.Config{
		Self: id, Group: g, Epoch: 1, Incarnations: slices.Repeat([]uint32{1}, g.N()), Wall: int64(1000 * time.Hour),
		Limits: core.Limits{UpdateBytes: 100, RequestBytes: 1000, RequestUpdates: 10, InFlight: 8, PendingBytes: 10000,
			Sessions: 16, SessionWindow: 64, OrdinalWindow: 8, History: 16},
		Timing: core.Timing{Request: time.Millisecond, Ack: time.Millisecond, Summary: time.Millisecond,
			Matrix: time.Millisecond, Propose: time.Millisecond, Retransmit: 200 * time.Millisecond,
			Fetch: 20 * time.Millisecond}, Check: true, Rules: feature.Newest,
	})
	if err != nil {
		t.Fatal(err)
	}
	var out effect.Output
	for _, f := range log {
		out.Reset()
		r.Step(f.now, f.in, &out)
	}
	return r
}

// finds is what a replica concludes from what others say that was restored from a copy, or has nothing. Those who doubt
// themselves say so.
func (c *claim) finds(r *core.Replica, self group.ID, doubt group.Set, others ...group.ID) host.Verdict {
	var all []host.Witness
	for _, id := range others {
		s := c.machines[id.Index()].Status()
		at := host.PositionOf(&s)
		all = append(all, host.Witness{Replica: id, Heard: s.Heard, At: &at, Doubts: doubt.Has(id)})
	}
	s := r.Status()
	m := host.Memory{Self: self, Group: c.group, At: host.PositionOf(&s)}
	if s.Executed > 0 || s.Heard[self.Index()] > 1 {
		m.Said = s.Heard[self.Index()]
	}
	v, _ := m.Judge(all)
	return v
}

// TestCopyWithoutItsVotes: n = 6, f = 1, k = 1, a quorum is 4. r1, the leader, lies. r2's folder is put back from a
// copy that is older than its votes for ordinal 1, but not older than its last PO-SUMMARY. Whoever else is asked, r2
// finds out that it has forgotten something, also where nobody who answers has heard its votes. Otherwise it would vote
// for another ordinal 1, with r5 and r6.
func TestCopyWithoutItsVotes(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 k=1 without=offers"+quietly)
	r2 := c.recordsR2()
	c.do("drop type=PRE-PREPARE from=r1")
	c.do("submit r3 a")
	c.do("advance 10ms")
	copied := slices.Clone(r2.log)
	rows := make(wire.Rows, 6)
	for id := group.ID(1); id <= 6; id++ {
		rows[id.Index()] = c.says(id, wire.KindSummary)[0].env
	}
	c.do("drop from=r1")
	c.do("drop from=(r2,r3,r4) to=(r5,r6)")
	c.do("drop type=COMMIT from=r2 to=r4")
	first := c.slip(1, &wire.PrePrepare{View: 1, Ordinal: 1, Incarnations: c.membership(), Base: make(wire.Vector, 6),
		Rows: rows}, 2, 3, 4)
	c.slip(1, &wire.Commit{Vote: c.votes(first)}, 3, 4)
	if log := c.do("advance 10ms"); delivered(log, "r3") == "" {
		t.Fatalf("r3 executes nothing:\n%s", log)
	}
	again := restored(t, c.group, 2, copied)
	for name, asked := range map[string][]group.ID{
		"all": {1, 3, 4, 5, 6}, "without r3": {1, 4, 5, 6}, "without r4": {1, 3, 5, 6}, "without a liar": {3, 4, 5, 6},
	} {
		if v := c.finds(again, 2, 0, asked...); v == host.Complete {
			t.Errorf("%s: r2 would begin without its votes", name)
		}
	}
	if v := c.finds(again, 2, 0, 3, 4, 5, 6); v != host.Forgotten {
		t.Errorf("r2 is not told that it needs a new key: verdict %d", v)
	}
}

// recordsR2 has the cluster of six run with a recorder around r2's machine.
func (c *claim) recordsR2() *recorder {
	r2 := &recorder{Machine: c.machines[1]}
	c.attackers = make([]core.Machine, 6)
	c.attackers[1] = r2
	return r2
}

// TestCopyWithoutItsCommit: the copy of r2's folder was made just after the leader's proposal had come. It has the last
// PO-SUMMARY and the ordinal, and lacks the COMMIT.
func TestCopyWithoutItsCommit(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 k=1"+quietly)
	r2 := c.recordsR2()
	c.do("submit r3 a")
	c.do("advance 100ms")
	proposed := slices.IndexFunc(r2.log, func(f recorded) bool {
		return f.in.Message != nil && f.in.Message.Kind == wire.KindPrePrepare
	})
	if proposed < 0 || c.says(2, wire.KindCommit) == nil {
		t.Fatal("r2 does not vote")
	}
	again := restored(t, c.group, 2, r2.log[:proposed+1])
	if v := c.finds(again, 2, 0, 1, 3, 4, 5, 6); v != host.Forgotten {
		t.Errorf("r2 is not told that it needs a new key: verdict %d", v)
	}
}

// TestCopyWithManyVotesMissing: requests and acknowledgements do not reach r2, so it makes no PO-SUMMARY and votes for
// one ordinal after the other. A copy of its folder from before that is found out.
func TestCopyWithManyVotesMissing(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 k=1 history=100 without=offers"+quietly)
	r2 := c.recordsR2()
	c.do("drop from=r6")
	c.do("drop to=r6")
	c.do("submit r3 a")
	c.do("advance 100ms")
	copied := slices.Clone(r2.log)
	c.do("drop type=(PO-REQUEST,PO-ACK,RECON,SEGMENT) to=r2")
	c.do("drop type=(PREPARE,COMMIT) from=r5")
	c.do("load r3 count=50 every=20ms")
	c.do("advance 1s")
	if votes := c.says(2, wire.KindCommit); votes[len(votes)-1].at < millis(900) {
		t.Fatal("r2 does not vote")
	}
	if v := c.finds(restored(t, c.group, 2, copied), 2, 0, 1, 3, 4, 5, 6); v != host.Forgotten {
		t.Errorf("r2 is not told that it needs a new key: verdict %d", v)
	}
}

// TestForgetfulWitnesses: n = 8, f = 1, k = 2, a quorum is 5. r1 lies. The disks of r2 and r3 are lost together. Each
// asks the others and gets five answers: of r1, of the other one that has forgotten, and of r6, r7, r8, which had been
// cut off. None has heard of it, and it does not begin all the same.
func TestForgetfulWitnesses(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 k=2"+quietly)
	c.do("drop from=(r1,r2,r3,r4,r5) to=(r6,r7,r8)")
	c.do("drop from=(r6,r7,r8) to=(r1,r2,r3,r4,r5)")
	c.do("submit r4 a")
	if log := c.do("advance 50ms"); delivered(log, "r4") == "" {
		t.Fatalf("r4 executes nothing:\n%s", log)
	}
	for id := group.ID(1); id <= 3; id++ { // r1 only pretends
		c.machines[id.Index()] = restored(t, c.group, id, nil)
	}
	doubt := group.SetOf(2).With(3)
	for id := group.ID(2); id <= 3; id++ {
		r := restored(t, c.group, id, nil)
		if v := c.finds(r, id, doubt, 1, 5-id, 6, 7, 8); v != host.Undecided {
			t.Errorf("r%d, which has forgotten everything, finds %d after five answers", id, v)
		}
		if v := c.finds(r, id, doubt, 1, 4, 5-id, 6, 7, 8); v != host.Forgotten {
			t.Errorf("r%d is not told that it needs a new key, and r4 has heard it: verdict %d", id, v)
		}
	}
}
