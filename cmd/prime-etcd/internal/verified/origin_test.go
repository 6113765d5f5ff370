package verified

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/primebft/prime/client"
)

// mean is what one update after the other takes in two minutes. Each takes up to twice as long as its replica does.
func mean(takes func(replica, update int) time.Duration) time.Duration {
	var o origins
	random, begin, count := rand.New(rand.NewPCG(1, 1)), time.Unix(1e9, 0), 0
	for now := begin; now.Sub(begin) < 2*time.Minute; count++ {
		via := o.choose(now, 4)
		took := takes(via, count)
		end := now.Add(took + time.Duration(random.Int64N(int64(took))))
		o.took(via, now, end)
		now = end
	}
	return 2 * time.Minute / time.Duration(count)
}

func TestQuickestOriginIsChosen(t *testing.T) {
	const quick, others = 5 * time.Millisecond, 6 * time.Millisecond
	for name, c := range map[string]struct {
		one   func(update int) time.Duration
		least time.Duration
	}{
		"the leader":     {func(int) time.Duration { return quick }, quick},
		"a little slow":  {func(int) time.Duration { return 2 * others }, others},
		"silent":         {func(int) time.Duration { return retry }, others},
		"quick at first": {func(n int) time.Duration { return []time.Duration{quick, retry}[min(n/500, 1)] }, others},
		"now and then":   {func(n int) time.Duration { return []time.Duration{retry, quick}[min(n%20, 1)] }, others},
	} {
		for id := 1; id <= 4; id++ {
			took := mean(func(replica, update int) time.Duration {
				if replica == id {
					return c.one(update)
				}
				return others
			})
			if best := c.least * 3 / 2; took > best+best/15 {
				t.Errorf("r%d is %s: updates take %v, and could take %v", id, name, took, best)
			}
		}
	}
}

// One update in a hundred is slow whoever introduces it. That gives a silent replica no further turns.
func TestOutliersRecallNoLiar(t *testing.T) {
	took := mean(func(replica, update int) time.Duration {
		if replica == 2 {
			return retry
		}
		return []time.Duration{30 * time.Millisecond, 4 * time.Millisecond}[min(update%100, 1)]
	})
	if took > 7*time.Millisecond {
		t.Errorf("updates take %v, and could take 6.4 ms", took)
	}
}

// The chosen r1 takes a little more and a little less than r2, in turns, and both are slow.
func TestUndecidedTrialStarvesNobody(t *testing.T) {
	ofLiar := 0
	took := mean(func(replica, _ int) time.Duration {
		switch replica {
		case 1:
			ofLiar++
			return []time.Duration{100 * time.Millisecond, 400 * time.Millisecond}[ofLiar%2]
		case 2:
			return 200 * time.Millisecond
		}
		return 4 * time.Millisecond
	})
	if took > 7*time.Millisecond {
		t.Errorf("updates take %v, and could take 6 ms", took)
	}
}

func TestShedTrialIsRepeated(t *testing.T) {
	var o origins
	now := time.Unix(1e9, 0)
	update := func(err error) int {
		via, begun := o.choose(now, 2), now
		now = now.Add(time.Millisecond)
		o.ended(via, begun, now, err)
		return via
	}
	for round := range 3 {
		if chosen, tried := update(nil), update(client.ErrOverloaded); chosen != 1 || tried != 2 {
			t.Fatalf("round %d went through r%d and r%d, want r1 and then a trial of r2", round, chosen, tried)
		}
	}
}
