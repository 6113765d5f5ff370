package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/transport"
)

// leaderOf is the leader of a view in a cluster of four.
func leaderOf(view uint64) int { return int((view-1)%4) + 1 }

// stream is a series of updates from one prime submit; see submitDir.
type stream struct {
	t    *testing.T
	name string
	p    *proctest.Process
	sent int
}

func (c *cluster) stream(replica int) *stream {
	c.t.Helper()
	s := &stream{t: c.t, name: fmt.Sprintf("stream of r%d", replica)}
	s.p = spawn(c.t, "prime", "submit", "--timeout", patience.String(), "--dir", c.submitDir(replica), "-")
	return s
}

// send sends so many more updates.
func (s *stream) send(count int) {
	s.t.Helper()
	for range count {
		s.sent++
		if _, err := fmt.Fprintf(s.p.Stdin, "%s %d\n", s.name, s.sent); err != nil {
			s.t.Fatal(err)
		}
	}
}

// end closes the stream, and waits until every update is acknowledged.
func (s *stream) end() {
	s.t.Helper()
	_ = s.p.Stdin.Close()
	if code := s.p.WaitExit(); code != 0 || len(s.p.Lines()) != s.sent {
		s.t.Errorf("%s: exit %d, %d results of %d\n%s", s.name, code, len(s.p.Lines()), s.sent, s.p.Output())
	}
	inOrder(s.t, s.p.Output())
}

// TestDeadLeader: the leader is killed under load. The others replace it and go on, in one stream, and nothing that was
// acknowledged is lost: not before, not while, not after the change.
//
//make:test-programs
func TestDeadLeader(t *testing.T) {
	c := newCluster(t)
	c.Start(1, 2, 3, 4)
	streams := []*stream{c.stream(2), c.stream(3), c.stream(4)}
	for _, s := range streams {
		s.send(50)
	}
	before := c.agree(150, 1, 2, 3, 4)
	leader := before.Leader
	left := slices.DeleteFunc([]int{1, 2, 3, 4}, func(i int) bool { return i == leader })
	for _, s := range streams {
		s.send(20) // under way when it happens
	}
	after := c.killLeader(before, streams, left)
	var texts []string
	for _, i := range left {
		text := must(t, "watch", "--dir", c.DirOf(i), "--from", "1", "--count", fmt.Sprint(after.Delivered))
		texts = append(texts, text)
		for _, s := range streams {
			for n := range s.sent {
				if line := fmt.Sprintf(" %s %d\n", s.name, n+1); strings.Count(text, line) != 1 {
					t.Fatalf("r%d delivered %q %d times", i, line, strings.Count(text, line))
				}
			}
		}
	}
	if texts[0] != texts[1] || texts[0] != texts[2] {
		t.Error("the streams differ")
	}
	c.secondLeader(after, left)
}

// secondLeader: with two of four replicas gone there is no quorum, and nothing is acknowledged, nor forgotten.
func (c *cluster) secondLeader(place node.Status, left []int) {
	t := c.t
	t.Helper()
	s := c.stream(left[0])
	s.send(1) // a client needs a quorum to get its sequence numbers
	s.p.WaitOutput("a result", positions.MatchString)
	place, first := c.agree(place.Delivered+1, left...), s.p.Output()
	c.Procs[place.Leader].Kill()
	left = slices.DeleteFunc(left, func(i int) bool { return i == place.Leader })
	accepted := func() uint64 { return c.status(left[0]).Counters.Submitted + c.status(left[1]).Counters.Submitted }
	before := accepted()
	s.send(1)
	wait.Until(t, "the update is accepted", func() bool { return accepted() > before })
	if said := strings.TrimPrefix(s.p.Output(), first); said != "" {
		t.Errorf("without a quorum: %s", said)
	}
	c.agree(place.Delivered, left...)
}

// killLeader kills the leader while streams are under way, and expects that those who are left replace it and order everything.
func (c *cluster) killLeader(before node.Status, streams []*stream, left []int) (after node.Status) {
	c.t.Helper()
	leader := before.Leader
	c.Procs[leader].Kill()
	sent := uint64(0)
	for _, s := range streams {
		s.send(50) // ordered only if there is a leader again
		s.end()
		sent += uint64(s.sent)
	}
	after = c.agree(sent, left...)
	if after.View <= before.View || after.Leader != leaderOf(after.View) || after.Leader == leader || !after.Installed ||
		after.ViewChanges == 0 {
		c.t.Errorf("before %+v, after %+v", before, after)
	}
	return after
}

// restartLeader checks that a leader resigns at SIGTERM, and rejoins in a later view.
func (c *cluster) restartLeader(delivered uint64) {
	t := c.t
	t.Helper()
	var before node.Status
	wait.Until(t, "the leader is connected to all peers", func() bool {
		before = c.status(c.status(1).Leader)
		return !slices.ContainsFunc(before.Peers, func(p transport.Peer) bool { return !p.Connected }) &&
			before.Leader == before.Replica && before.Installed
	})
	leader, s := c.Procs[before.Leader], c.stream(leaderOf(before.View+2))
	logged := len(leader.Output())
	s.send(50)
	leader.Signal(syscall.SIGTERM)
	if code := leader.WaitExit(); code != 0 || !strings.Contains(leader.Output()[logged:], "the leader has resigned") {
		t.Errorf("want a resignation and exit 0, got exit %d\n%s", code, leader.Output())
	}
	s.send(50)
	s.end()
	c.Start(before.Leader)
	if after := c.agree(delivered+100, 1, 2, 3, 4); after.View <= before.View {
		t.Errorf("before %+v, after %+v", before, after)
	}
}
