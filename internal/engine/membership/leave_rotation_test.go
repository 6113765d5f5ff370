package membership_test

import (
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

// TestLeavesAfterRotatedPeer: r3 is down, and r1 has left first by its own key rotation.
func TestLeavesAfterRotatedPeer(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := renewal(t, running, 1, "r1 renewed")
	finished, entered := membership.Report{Epoch: 1, Newest: 9}, membership.Report{Epoch: 2, Newest: 9}
	for name, x := range map[string]struct {
		others said
		leaves bool
	}{
		"r1 has the state":         {said{"r1 renewed": entered, "r2": finished}, true},
		"r1 waits for its peers":   {said{"r1 renewed": {Epoch: 2}, "r2": finished}, true},
		"r1 has not left":          {said{"r1 renewed": {Epoch: 1}, "r2": finished}, false},
		"r2 has not finished":      {said{"r1 renewed": {Epoch: 2}, "r2": {Epoch: 1}}, false},
		"only r1, under both keys": {said{"r1 renewed": entered, "r1": finished}, false},
	} {
		s := newSubject(t, running, nil)
		s.answers = reports(x.others)
		if err := s.changes.Keep(d); err != nil {
			t.Fatal(err)
		}
		out := s.looks(3, over(d))
		if leaves := out.Follow != nil; leaves != x.leaves {
			t.Errorf("%s: leaves = %t, want %t", name, leaves, x.leaves)
		}
	}
}

// TestLeavesAfterMovedPeer: r3 is down, and r1 has left first and answers only at its new address.
func TestLeavesAfterMovedPeer(t *testing.T) {
	t.Parallel()
	const moved = "127.0.0.1:9100"
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[0].PeerAddress = moved })
	for _, newest := range []uint64{9, 0} { // 0: r1 has restarted there, and waits for its peers
		s := newSubject(t, running, nil)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if by == "r1" && r.To.Links != moved {
				return nil
			}
			return reports(said{"r1": {Epoch: 2, Newest: newest}, "r2": {Epoch: 1, Newest: 9}})(by, r)
		}
		if err := s.changes.Keep(d); err != nil {
			t.Fatal(err)
		}
		out := s.looks(3, over(d))
		if out.Follow == nil {
			t.Errorf("r1 reports checkpoint %d, and the replica does not leave: %s", newest, out.Why)
		}
	}
}

// TestLeavesAfterSeveralMovedPeers: one change moves all peers. Those that have restarted at their new addresses have
// not loaded the state, and the others are down.
func TestLeavesAfterSeveralMovedPeers(t *testing.T) {
	t.Parallel()
	moved := map[string]string{"r1": "127.0.0.1:9100", "r2": "127.0.0.1:9200", "r3": "127.0.0.1:9300"}
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", func(c *reconfig.Change) {
		for i, name := range []string{"r1", "r2", "r3"} {
			c.Next.Replicas[i].PeerAddress = moved[name]
		}
	})
	for want, restarted := range map[bool]said{false: {"r1": {Epoch: 2}}, true: {"r1": {Epoch: 2}, "r2": {Epoch: 2}}} {
		s := newSubject(t, running, nil)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.To.Links != moved[by] {
				return nil
			}
			return reports(restarted)(by, r)
		}
		if err := s.changes.Keep(d); err != nil {
			t.Fatal(err)
		}
		out := s.looks(3, over(d))
		if leaves := out.Follow != nil; leaves != want {
			t.Errorf("after %d peers: leaves = %t, want %t", len(restarted), leaves, want)
		}
	}
}

// TestRemovedReplicaWaitsForRestartedPeer: r1 is in the next epoch without the state, which it may need from r4.
func TestRemovedReplicaWaitsForRestartedPeer(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := change(t, running, "alice", func(c *reconfig.Change) { c.Next.Replicas[3].PublicKey = public("r5") })
	entered := membership.Report{Epoch: 2, Newest: 9}
	s := newSubject(t, running, nil)
	s.answers = reports(said{"r1": {Epoch: 2}, "r2": entered, "r3": entered, "r5": entered})
	if err := s.changes.Keep(d); err != nil {
		t.Fatal(err)
	}
	out := s.looks(3, over(d))
	if out.Follow != nil {
		t.Error("the removed replica leaves before r1 has the state")
	}
}
