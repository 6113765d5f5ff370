package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/server/node"
)

// TestKillAndRestartOne: under load each replica in turn, the leader too, is killed and started again; it continues, nobody
// convicts it, nothing that was acknowledged is lost or done twice, and all streams are equal.
func TestKillAndRestartOne(t *testing.T) {
	c := newCluster(t)
	c.Start(1, 2, 3, 4)
	total := uint64(0)
	for victim := 1; victim <= 4; victim++ {
		var streams []*stream
		for i := 1; i <= 4; i++ {
			if i != victim {
				s := c.stream(i)
				s.name = fmt.Sprintf("%s without r%d", s.name, victim)
				streams = append(streams, s)
			}
		}
		for _, s := range streams {
			s.send(60)
		}
		c.Kill(victim)
		for _, s := range streams {
			s.send(60) // under way while it starts
		}
		c.Start(victim)
		c.submitAt(victim, fmt.Sprintf("r%d is back", victim))
		for _, s := range streams {
			s.end()
			total += uint64(s.sent)
		}
		total++
	}
	text := c.whole("", c.agree(total, 1, 2, 3, 4)) // r1 restarted before the first checkpoint
	for victim := 1; victim <= 4; victim++ {
		for i := 1; i <= 4; i++ {
			for n := 1; n <= 120 && i != victim; n++ {
				once(t, text, fmt.Sprintf("stream of r%d without r%d %d", i, victim, n))
			}
		}
		once(t, text, fmt.Sprintf("r%d is back", victim))
	}
	c.restartLeader(total)
}

// TestKillAndRestartAll: all replicas are killed at once under load, several times, and started again: ordering continues, what
// was acknowledged is there once, and all streams are equal.
//
//make:test-programs
func TestKillAndRestartAll(t *testing.T) {
	c := newCluster(t, replicasSubmit) // a client sends its lines in batches, so a kill would rarely come between them
	var acknowledged []string
	var text string
	for round := range 3 {
		c.Start(1, 2, 3, 4)
		// The next start drops the records up to the checkpoint that checks this replay, so read them before the kill.
		// A replica's update is ordered after its requests for that checkpoint.
		for i := 1; i <= 4; i++ {
			payload := fmt.Sprintf("round %d at r%d", round, i)
			must(t, "status", "--dir", c.DirOf(i), "--wait", "--timeout", patience.String())
			must(t, "submit", "--dir", c.DirOf(i), payload)
			acknowledged = append(acknowledged, payload)
		}
		place := c.agree(uint64(len(acknowledged)), 1, 2, 3, 4)
		text = c.whole(text, place)
		var streams []*stream
		for i := 1; i <= 4; i++ {
			s := c.stream(i)
			s.name = fmt.Sprintf("%s in round %d", s.name, round)
			s.send(200)
			streams = append(streams, s)
		}
		c.agree(place.Delivered+50, 1) // some are ordered, others under way
		c.Kill(1, 2, 3, 4)
		for _, s := range streams {
			_ = s.p.Stdin.Close()
			s.p.WaitExit()
			for n := range len(positions.FindAllString(s.p.Output(), -1)) {
				acknowledged = append(acknowledged, fmt.Sprintf("%s %d", s.name, n+1))
			}
		}
	}
	c.Start(1, 2, 3, 4)
	must(t, "submit", "--dir", c.DirOf(2), "after all")
	text = c.whole(text, c.agree(uint64(len(acknowledged)+1), 1, 2, 3, 4))
	for _, payload := range append(acknowledged, "after all") {
		once(t, text, payload)
	}
	if len(acknowledged) < 3*(10+3) {
		t.Errorf("only %d updates were acknowledged", len(acknowledged))
	}
}

// positions are the lines that prime submit prints, one for each update that was acknowledged, in order.
var positions = regexp.MustCompile(`(?m)^\d+\.\d+$`)

// whole returns the stream up to a place. A replica holds only the records after the checkpoint that it has restored,
// so known must have those before r1's. The records of each replica must agree with all others.
func (c *cluster) whole(known string, place node.Status) string {
	c.t.Helper()
	for i := 1; i <= 4; i++ {
		s := c.status(i)
		if s.State != "running" || len(s.Blacklist) > 0 || s.Storage.LogBytes == 0 {
			c.t.Errorf("r%d: %+v", i, s)
		}
		restored := s.Checkpoints.Restored
		var text string
		var ordinal, count uint64
		for line := range strings.Lines(known) {
			var epoch, next uint64
			if _, err := fmt.Sscan(line, &epoch, &next); err != nil {
				c.t.Fatalf("%v in %q", err, line)
			}
			if next <= restored {
				text, ordinal, count = text+line, next, count+1
			}
		}
		if ordinal != restored {
			c.t.Fatalf("r%d has restored ordinal %d, but the stream was read only up to %d", i, restored, ordinal)
		}
		text += must(c.t, "watch", "--dir", c.DirOf(i), "--from", fmt.Sprint(restored+1),
			"--count", fmt.Sprint(place.Delivered-count))
		if !strings.HasPrefix(text, known) {
			c.t.Fatalf("r%d has another stream than was read before", i)
		}
		known = text
	}
	return known
}

// once demands that an update took effect once.
func once(t *testing.T, text, payload string) {
	t.Helper()
	if n := strings.Count(text, " "+payload+"\n"); n != 1 {
		t.Errorf("%q is there %d times", payload, n)
	}
}
