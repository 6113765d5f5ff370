package node

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/health"
)

// TestClockWarning: a replica whose clock disagrees with ordered time has a warning, in either direction, until its
// clock is corrected. Idle time causes none.
func TestClockWarning(t *testing.T) { vtime.Test(t, testClockWarning) }

func testClockWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 1, 0, nil)
	for id := 1; id <= 4; id++ {
		c.open(id, echo, Options{Troubles: health.New(slog.New(slog.DiscardHandler))})
	}
	set := func(by time.Duration, ids ...int) {
		for _, id := range ids {
			c.nodes[id-1].loop.clock.Pretend(clock.Jumps{Set: by})
		}
		<-time.After(2 * time.Second) // virtual time
	}
	want := func(id int, lead time.Duration, text string) {
		t.Helper()
		s, said := c.nodes[id-1].Status(), ""
		for _, w := range s.Troubles {
			said += w.Name + ": " + w.Text
		}
		got := time.Duration(s.Ages.OrderedLeadS * float64(time.Second))
		if (got-lead).Abs() > lead.Abs()/10+time.Second || !strings.Contains(said, text) ||
			(said == "") != (text == "") {
			t.Errorf("r%d: ordered time leads by %v, and it warns of %q; want %v and %q", id, got, said, lead, text)
		}
	}
	// Peers state the time of Pretend, and the receiver measures by the real clock: so the others are set back.
	set(-time.Hour, 1, 2, 3)
	for range 4 {
		c.runAll(1, 1, 2, 3, 4)
		<-time.After(5 * time.Second)
	}
	want(4, -time.Hour, "clock: this machine's clock is 1h0m")
	set(-time.Hour, 4)
	want(4, 0, "")
	<-time.After(20 * time.Second)
	before := c.nodes[3].OrderedTime()
	if set(-time.Hour, 4); c.nodes[3].OrderedTime() >= before {
		t.Error("r4 reports idle time that it has dropped from its floor")
	}
	want(4, time.Hour, "clock: the cluster's agreed time is 59m")
	set(time.Hour, 4)
	want(4, 0, "")
	for _, n := range c.nodes {
		n.CloseNow()
	}
}

// TestFirstQuestionForNumbersIsPrompt: one question a second is answered at once, and the others together.
func TestFirstQuestionForNumbersIsPrompt(t *testing.T) {
	vtime.Test(t, testFirstQuestionForNumbersIsPrompt)
}

func testFirstQuestionForNumbersIsPrompt(t *testing.T) {
	n := newCluster(t, 0, 0, nil).open(1, echo, Options{})
	defer n.CloseNow()
	<-time.After(1500 * time.Millisecond) // virtual time
	answers := make(chan uint64, 10)
	for range cap(answers) {
		n.Numbers(wire.ClientID{1}, func(number uint64) { answers <- number })
		synctest.Wait()
	}
	if len(answers) != 1 {
		t.Errorf("%d questions are answered at once", len(answers))
	}
	for range cap(answers) {
		<-answers
	}
}
