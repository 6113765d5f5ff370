package router

import (
	"slices"
	"testing"
	"time"
)

// The mean of a round hides a few held updates.
func TestHoldingSingleUpdatesCounts(t *testing.T) {
	for _, hold := range []time.Duration{retry * 6 / 10, retry - 100*ms} {
		m, held := spreadingModel(t), map[uint64]bool{}
		for range 40 {
			m.closedLoop(time.Second)
			if i := slices.IndexFunc(m.updates, func(u Update) bool { return u.spreadTo == 2 }); i >= 0 {
				m.flights[m.updates[i].Seq].doneAt = m.updates[i].Began.Add(hold)
				held[m.updates[i].Seq] = true
			}
		}
		if len(held) == 0 || len(held) > 4 {
			t.Errorf("r3 held %d updates for %v in 40 s; want 1 or 2 before each rest", len(held), hold)
		}
	}
}

// Such an update alone makes the client heavy, and would take the whole rate of another replica for a second.
func TestLargeUpdatesStayAtHome(t *testing.T) {
	m := newModel(t)
	m.template.Size = m.cfg.Rates.Bytes
	for i := range 4 {
		if use := m.openLoop(step, 1); use.first[home] != 1 {
			t.Errorf("update %d: %+v", i+1, use)
		}
		m.idle(time.Minute)
	}
}

// r2 ends its session first. The client sends its pending updates again. The addresses stay, so there is no Reset.
func TestReconfigurationBlamesNoReplica(t *testing.T) {
	m := spreadingModel(t)
	for _, u := range m.updates {
		m.LinkDown(u, 2, m.now)
	}
	m.ClearShares()
	for _, u := range m.updates {
		u.Outcome.Reconfigure()
		u.Reconfigure()
		m.Send(u, m.now)
	}
	for i, s := range m.spread.shares {
		if s.strikes > 0 || s.pending != 0 {
			t.Errorf("r%d has %d strikes and %v of pending work", i+1, s.strikes, s.pending)
		}
	}
}

func TestSlowHomeIsLeftWithoutSpreading(t *testing.T) {
	m := newModel(t)
	m.origins[home].delay = time.Second
	for i := range m.spread.shares[1:] {
		m.rest(&m.spread.shares[i+1], maxStrikes, m.now)
	}
	m.openLoop(30*time.Second, 90)
	if m.Current(m.now) == home {
		t.Error("the client stays at a slow home while the other replicas have long rests")
	}
}

func TestSlowHomeIsLeftBetweenPeaks(t *testing.T) {
	m := newModel(t)
	m.origins[home].delay = idleLatency * 3 / 2
	for peaks := 0; m.Current(m.now) == home; peaks++ {
		if peaks == 10 {
			t.Fatal("a peak every 9 s keeps the client at a slow home")
		}
		m.openLoop(3*time.Second, 260)
		m.openLoop(6*time.Second, 10)
	}
}

// A client's first burst can make f+1 replicas refuse updates, which doubles the wait of ordinary updates.
func TestOverloadDoesNotExtendTheWaitOfASpreadUpdate(t *testing.T) {
	m := spreadingModel(t)
	m.overloaded = true
	m.closedLoop(time.Second)
	u := m.updates[slices.IndexFunc(m.updates, func(u Update) bool { return u.spreadTo != home })]
	if wait := u.RetryAt().Sub(u.Began); wait != retry {
		t.Errorf("the update goes to home after %v, want %v", wait, retry)
	}
}

// The client's first burst can delay one request of a correct replica by as much as its updates at home.
func TestOneSlowRunCausesNoRest(t *testing.T) {
	m := newModel(t)
	m.origins[2].delay = retry*6/10 - idleLatency
	m.closedLoop(step)
	m.origins[2].delay = 0
	m.closedLoop(5 * time.Second)
	if use := m.closedLoop(time.Second); use.first[2] < use.total/8 {
		t.Errorf("%+v; want r3 to have its share", use)
	}
}

// A faulty replica could otherwise make all others rest, and receive every update that the client spreads.
func TestFalseRefusalsRecallNoSpreadUpdate(t *testing.T) {
	m := spreadingModel(t)
	for _, u := range m.updates {
		if u.spreadTo == 1 || u.spreadTo == 2 {
			m.refuse(u, 4)
		}
	}
	if use := m.closedLoop(2 * time.Second); min(use.first[1], use.first[2]) < use.total/8 {
		t.Errorf("%+v; want r2 and r3 to keep their shares", use)
	}
}
