package monitor

import (
	"io"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Update 1 does not wait. Update 2 is refused and then admitted. Update 3 is refused, and goes to another replica.
// Update 4 never arrives here.
func TestCallsCountFromTheFirstArrival(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u, all := NewUpdates(), wire.Batch{{Seq: 1}, {Seq: 2}, {Seq: 3}, {Seq: 4}}
		u.tick()
		u.Waited(all[1:3], time.Second)
		<-time.After(2 * time.Second)
		u.Waited(all[1:2], time.Second)
		u.Accept(wire.ClientID{}, 1)
		u.Accept(wire.ClientID{}, 2)
		<-time.After(time.Second)
		u.execute(1, []effect.Delivery{{Updates: all, Origins: []group.ID{1, 1, 2, 2}}})
		u.tick()
		if s := u.status(); *s.MeanMS != 1000 || *s.Calls.MeanMS != 3000 || s.Calls.Nanos != 9e9 || !u.arrivals.empty() {
			t.Errorf("%+v", s)
		}
	})
}

func TestArrivalsAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := NewUpdates()
		for seq := range uint64(3 * generationSize) {
			u.Waited(wire.Batch{{Seq: seq}}, time.Second)
		}
		if kept := len(u.arrivals.current) + len(u.arrivals.previous); kept != 2*generationSize {
			t.Errorf("%d arrivals are kept", kept)
		}
		for range 2 {
			<-time.After(generationAge)
			u.tick()
		}
		if !u.arrivals.empty() {
			t.Error("arrivals outlast two generations")
		}
	})
}

func TestRoundTripSurvivesAViewChange(t *testing.T) {
	t.Parallel()
	const agreed, unknown = 300 * time.Millisecond, math.MaxInt64
	m := newMonitor(t, io.Discard)
	m.sampleRoundTrip(m.opts.Config.Node.Suspect.Floor)
	m.sampleRoundTrip(agreed)
	if m.RoundTrip() != 0 {
		t.Errorf("suspect.floor counts as a round trip of %v", m.RoundTrip())
	}
	for _, sample := range []time.Duration{agreed, unknown, unknown, time.Hour, agreed} {
		m.sampleRoundTrip(sample)
		if m.RoundTrip() != agreed {
			t.Errorf("the round trip is %v after a sample of %v", m.RoundTrip(), sample)
		}
	}
}

func TestStallLimitFollowsTheRoundTrip(t *testing.T) {
	t.Parallel()
	for age, want := range map[float64]Condition{44: OK, 45: Stalled} {
		w := Work{UpdatesS: age, OrderingS: age, RoundTripS: 0.3}
		if got := w.Assess().Condition; got != want {
			t.Errorf("%v after %v s, want %v", got, age, want)
		}
	}
}
