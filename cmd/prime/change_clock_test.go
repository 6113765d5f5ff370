package main

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

// report makes the first replicas report an ordered time.
func (c *changeable) report(ordered time.Time, replicas int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.seats[:replicas] {
		s.time = ordered.UnixNano()
	}
}

func (c *changeable) wantDeadline(t *testing.T, r result, from time.Time) {
	t.Helper()
	const validNow = 15 * time.Minute // the default of --valid
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	if until := c.chain[0].Change.Until; until.Before(from.Add(validNow)) || until.After(from.Add(time.Hour)) {
		t.Errorf("the deadline is %v, want %v after %v", until, validNow, from)
	}
}

// TestDeadlineIsInOrderedTime: a deadline counts from ordered time if f+1 replicas report that it is ahead.
//
//make:test-slow
func TestDeadlineIsInOrderedTime(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	now := time.Now()
	for _, x := range []struct {
		ordered  time.Time
		replicas int
		ahead    bool
	}{{now.AddDate(10, 0, 0), 1, false}, {now.AddDate(10, 0, 0), 2, true}, {now.AddDate(0, 0, -1), 4, false}} {
		c, from := serveChangeable(t, group.MustNew(1, 0)), now
		if c.report(x.ordered, x.replicas); x.ahead {
			from = x.ordered
		}
		r := c.change("limits.sessions=30000")
		if c.wantDeadline(t, r, from); strings.Contains(r.err, "agreed time is") != x.ahead {
			t.Errorf("%+v: %s", x, r.err)
		}
	}
}

// TestDeadlineOfSurvivorsIsByTheClock: replicas check it against their clocks, so ordered time must not extend it.
func TestDeadlineOfSurvivorsIsByTheClock(t *testing.T) {
	t.Parallel()
	c, now := serveChangeable(t, group.MustNew(1, 1)), time.Now()
	c.report(now.AddDate(10, 0, 0), 4)
	c.away(3, 4)
	c.wantDeadline(t, c.change(append(c.replacements(t, 3, 4), "--survivors")...), now)
}

// TestChangeExpiredInOrderedTime: a change from before ordered time moved ahead is refused before any replica votes.
func TestChangeExpiredInOrderedTime(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	if r := c.change("--out", c.path("change.json"), "limits.sessions=30000"); r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	c.report(time.Now().AddDate(10, 0, 0), 4)
	r := command("change", "submit", "--dir", c.dir, "--yes", c.path("change.json"))
	if r.code == exitDone || !strings.Contains(r.err, "create the change again") {
		t.Errorf("exit %d\n%s", r.code, r.err)
	}
}
