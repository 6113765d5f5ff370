package suspect

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// timed is a replica that is stepped every millisecond and watches r1 lead. Each ordinal takes a millisecond from its
// proposal until it is ordered, and so do round trips.
type timed struct {
	*State
	now      int // milliseconds
	ordinal  uint64
	reported time.Duration // the last TAT-MEASURE
}

func timing(t *testing.T) *timed {
	t.Helper()
	m := &timed{State: watching(1, 0)}
	m.cfg.Pace, m.cfg.Overdue, m.cfg.MaxStall = 2*time.Millisecond, 500*time.Millisecond, 2*time.Second
	for id := 1; id <= 4; id++ {
		m.OnBound(from(id, &wire.Bound{View: 1, Nanos: uint64(time.Millisecond)}))
	}
	m.pass(100)
	if usual, overdue := m.Usual(); usual < 4*time.Millisecond || usual > 5*time.Millisecond || overdue != 0 {
		t.Fatalf("a leader may usually take %v, and was overdue for %v; want 4.5 ms and nothing", usual, overdue)
	}
	return m
}

// pass lets milliseconds pass.
func (m *timed) pass(ms int) {
	var out effect.Output
	for range ms {
		m.now++
		m.Ordering(at(m.now), m.ordinal+1, m.ordinal)
		m.ordinal++
		out.Reset()
		m.Advance(at(m.now), &out)
		m.OnPong(at(m.now), from(1, &wire.Pong{View: 1, Dest: 2, Seq: m.pinged}), &out)
		for _, s := range out.Sends {
			if m1, ok := s.Msg.(*wire.Turnaround); ok {
				m.reported = time.Duration(m1.Nanos)
			}
		}
	}
}

// lead lets the leader answer challenges for a time, each so late.
func (m *timed) lead(lasts, turnaround int) {
	for end := m.now + lasts; m.now < end; {
		m.Challenge(at(m.now), wants(m.ordinal), nil)
		want := m.ordinal
		m.pass(turnaround)
		m.Proposed(at(m.now), wants(want))
	}
}

// TestUsualTurnaround: a leader that always takes longer than the others need for their work is reported as too slow,
// long before one proposal takes as long as it may.
func TestUsualTurnaround(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		turnaround int
		slow       bool
	}{{2, false}, {4, false}, {7, true}, {20, true}} {
		m := timing(t)
		_, _, limit := m.Turnaround()
		m.lead(9000, c.turnaround)
		if slow := m.reported > limit; slow != c.slow {
			t.Errorf("a leader that always takes %d ms is reported with %v, the limit is %v", c.turnaround, m.reported, limit)
		}
	}
}

// TestHiccupsAreForgiven: a leader that stands still now and then keeps its place: it may for Overdue in a window, and
// every window begins anew.
func TestHiccupsAreForgiven(t *testing.T) {
	t.Parallel()
	m := timing(t)
	_, _, limit := m.Turnaround()
	for range 30 {
		m.lead(970, 2)
		m.lead(1, 36)
		if m.reported > limit {
			t.Fatalf("after %d ms the leader is reported with %v, the limit is %v", m.now, m.reported, limit)
		}
	}
	if m.reported != 36*time.Millisecond {
		t.Errorf("the longest turnaround was 36 ms, and %v is reported", m.reported)
	}
}

// TestUsualFollowsWork: where ordering takes longer, because of processors, disks or links, a leader may, too, and at
// once.
func TestUsualFollowsWork(t *testing.T) {
	t.Parallel()
	m := timing(t)
	before, _ := m.Usual()
	for range 20 {
		m.Ordering(at(m.now), m.ordinal+1, m.ordinal)
		m.pass(0)
		m.now += 10
		m.ordinal++
		m.Ordering(at(m.now), m.ordinal, m.ordinal)
	}
	m.learnUsual()
	if after, _ := m.Usual(); after < 25*time.Millisecond || before > after/4 {
		t.Errorf("with 10 ms for each ordinal a leader may take %v, with one %v", after, before)
	}
	m.cfg.Overdue = 0
	m.learnUsual()
	if after, _ := m.Usual(); after != unknown {
		t.Errorf("what is usual is not judged, and yet it is %v", after)
	}
}

// TestUsualCountsDeviationOnce: ordinals of 2 and 6 ms in turn have a mean of 4 ms and a deviation of 2 ms. They allow
// a leader four deviations more than steady ordinals of 4 ms do, and not KLat times that.
func TestUsualCountsDeviationOnce(t *testing.T) {
	t.Parallel()
	usual := func(durations ...int) time.Duration {
		m := timing(t)
		for i := range 100 {
			m.Ordering(at(m.now), m.ordinal+1, m.ordinal)
			m.now, m.ordinal = m.now+durations[i%len(durations)], m.ordinal+1
			m.Ordering(at(m.now), m.ordinal, m.ordinal)
		}
		m.learnUsual()
		limit, _ := m.Usual()
		return limit
	}
	if more := usual(2, 6) - usual(4); more < 8*time.Millisecond || more > 9*time.Millisecond {
		t.Errorf("the deviation adds %v to the limit, want about 8ms", more)
	}
}

// TestOwnStandstillIsNotOverdue: time in which this replica stood still itself is not held against the leader.
func TestOwnStandstillIsNotOverdue(t *testing.T) {
	t.Parallel()
	m := timing(t)
	m.Challenge(at(m.now), wants(m.ordinal), nil)
	m.now += 900
	m.Stalled(900 * time.Millisecond)
	m.Proposed(at(m.now), wants(m.ordinal))
	if _, overdue := m.Usual(); overdue != 0 || m.longest > 5*time.Millisecond {
		t.Errorf("the leader was overdue for %v, and took %v", overdue, m.longest)
	}
	m.Start(at(m.now), 2, true)
	if usual, _ := m.Usual(); usual != unknown || m.ordering.mean != 0 {
		t.Errorf("a new leader may usually take %v before anything was ordered in its view", usual)
	}
	if clock.Instant(m.owed) != at(m.now) {
		t.Error("the time of the old view counts")
	}
}
