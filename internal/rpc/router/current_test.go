package router

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

func TestReconnectedHomeReturnsOnce(t *testing.T) {
	f := newFixture(t)
	for _, want := range []group.ID{1, 2} {
		f.links[home].down = true
		f.wantCurrent("home is down", 2)
		f.links[home].down = false
		f.wantCurrent("home has reconnected", want)
	}
}

func TestWhichEndingsMoveTheClient(t *testing.T) {
	for name, x := range map[string]struct {
		route      Route
		latency    time.Duration
		refusers   []group.ID
		overloaded bool
		ending     Ending
		want       group.ID
	}{
		"in time":              {latency: 299 * ms, want: 1},
		"after an early copy":  {latency: 300 * ms, want: 2},
		"after a retry":        {latency: 5 * time.Second, want: 3},
		"timed out":            {ending: TimedOut, want: 2},
		"canceled":             {latency: retry, ending: Canceled, want: 1},
		"failed":               {latency: retry, ending: Failed, want: 1},
		"urgent":               {route: Route{Urgent: true}, ending: TimedOut, want: 1},
		"via":                  {route: Route{Via: 1}, ending: TimedOut, want: 1},
		"refused":              {refusers: []group.ID{1}, want: 2},
		"refused by f+1":       {refusers: []group.ID{1, 2}, want: 1},
		"refused, as are many": {refusers: []group.ID{1}, overloaded: true, want: 1},
	} {
		f := newFixture(t)
		f.overloaded = x.overloaded
		u := f.submit(x.route)
		f.elapse(x.latency)
		f.refuse(u, x.refusers...)
		f.wantCurrent(name+", before the end", 1)
		f.finish(u, x.ending)
		f.wantCurrent(name, x.want)
	}
}

func TestSilentReplicaDoesNotTakeOver(t *testing.T) {
	f := newFixture(t)
	f.links[1].silent = true
	f.wantSent(f.call(400*ms, Executed), 1, 2)
	f.wantCurrent("r2 has not answered its Ping", 3)
}

func TestOverflowOfAQueueDoesNotMoveTheClient(t *testing.T) {
	for _, x := range []struct {
		adaptive bool
		share    time.Duration // the refusal arrives after this fraction of the retry interval
		want     group.ID
	}{{true, 3, 1}, {false, 3, 2}, {true, 100, 2}, {true, 1, 2}} {
		f := newFixture(t, func(cfg *Config) { cfg.Adaptive = x.adaptive })
		f.Expect(retry / 2)
		f.call(retry/2, Executed)
		u := f.submit(Route{})
		f.now = f.now.Add(retry / x.share)
		f.refuse(u, 1)
		f.finish(u, Executed)
		f.wantCurrent((retry / x.share).String(), x.want)
	}
}

// After an overflow, an early copy is due to the next replica. Only a retry counts against home.
func TestSlowSuccessorAfterAnOverflow(t *testing.T) {
	for _, x := range []struct {
		wait time.Duration
		sent []group.ID
		want group.ID
	}{{1300 * ms, []group.ID{1, 2, 3}, 1}, {10 * time.Second, []group.ID{1, 2, 3, 4}, 4}} {
		f := newFixture(t, distant)
		f.call(290*ms, Executed)
		u := f.submit(Route{})
		f.elapse(retry / 3)
		f.refuse(u, 1)
		f.elapse(x.wait)
		f.finish(u, Executed)
		f.wantSent(u, x.sent...)
		f.wantCurrent(x.wait.String(), x.want)
	}
}

// An update that home has refused can overtake one that it has admitted, although home has kept their order.
func TestForwardedUpdateIsNotServedByHome(t *testing.T) {
	f := newFixture(t, distant)
	f.call(290*ms, Executed)
	admitted := f.submit(Route{})
	f.elapse(200 * ms)
	forwarded := f.submit(Route{})
	f.elapse(retry / 3)
	f.refuse(forwarded, 1)
	f.elapse(400 * ms)
	f.finish(forwarded, Executed)
	f.finish(admitted, Executed)
	f.wantSent(admitted, 1, 2)
	f.wantCurrent("after both updates", 1)
}

// Home takes 40 ms. Only a replica that makes up for the delay of its trial copy takes over.
func TestTrialNeedsAClearlyFasterReplica(t *testing.T) {
	for latency, want := range map[time.Duration]group.ID{10 * ms: 2, 25 * ms: 1} {
		f := newFixture(t)
		for range 12 {
			u, rest := f.submit(Route{}), 30*ms
			f.elapse(10 * ms)
			if u.Asked().Has(2) {
				rest = latency
			}
			f.elapse(rest)
			f.finish(u, Executed)
		}
		f.wantCurrent(latency.String(), want)
	}
}

// Between sites, home usually takes 800 ms. Withheld requests make its latency vary, which must not win the trial of a
// replica that does nothing. A replica with half of home's latency must still take over.
func TestJitterOfADistantHomeWinsNoTrial(t *testing.T) {
	for name, x := range map[string]struct {
		home, other time.Duration // for an update that r2 gets too, from when each replica gets it
		want        group.ID
	}{
		"home is quick":        {480 * ms, time.Hour, 1},
		"r2 is a bit faster":   {800 * ms, 480 * ms, 1},
		"r2 is twice as quick": {800 * ms, 400 * ms, 2},
	} {
		f := newFixture(t, distant)
		f.Expect(800 * ms) // no update is late, so only trials can move the client
		for i := 0; i < 20 && f.Current(f.now) == home; i++ {
			u, latency := f.submit(Route{}), 800*ms
			for waited := 0 * ms; waited < latency; waited += ms {
				if u.Asked().Has(2) {
					latency = min(latency, x.home, waited+x.other)
				}
				f.elapse(ms)
			}
			f.finish(u, Executed)
		}
		f.wantCurrent(name, x.want)
	}
}

// Every replica needs 400 ms. Home has long taken 880 ms, but stops delaying when it sees that another replica has a
// copy, until the trial is over.
func TestDistantHomeCannotHideFromATrial(t *testing.T) {
	f := newFixture(t, distant)
	f.Expect(880 * ms)
	for range 64 {
		f.call(880*ms, Executed)
	}
	f.wantCurrent("while no replica is faster", 1)
	for i, promptCalls := 0, 0; i < 200 && f.Current(f.now) == home; i++ {
		u := f.submit(Route{})
		f.elapse(400 * ms)
		if promptCalls--; u.Asked().Len() > 1 {
			promptCalls = 2
		} else if promptCalls <= 0 {
			f.elapse(480 * ms)
		}
		f.finish(u, Executed)
	}
	if f.Current(f.now) == home {
		t.Error("the client is still at its slow home after 200 updates")
	}
}

func TestHomeWinsATrialAtEqualLatency(t *testing.T) {
	f := newFixture(t)
	u := f.call(0, TimedOut)
	for i := 0; i < 100 && f.Current(f.now) != home; i++ {
		u = f.call(10*ms, Executed)
	}
	f.wantCurrent("after 100 updates", 1)
	f.wantSent(u, 1)
}

func TestReturnHomeDiscardsMeasurements(t *testing.T) {
	f := newFixture(t)
	u := f.submit(Route{})
	f.call(0, TimedOut)
	f.wantCurrent("after a timeout", 2)
	f.ReturnHome()
	f.finish(u, TimedOut)
	f.wantCurrent("after the timeout of an earlier update", 1)
}

func TestProtectedHomeIsExcusedForALimitedTime(t *testing.T) {
	f := newFixture(t, distant)
	for range 3 {
		f.wantSent(f.call(time.Second, Executed), 1, 2)
		f.wantCurrent("within the grace", 1)
	}
	f.call(time.Second, Executed)
	f.wantCurrent("after the grace", 2)
	f.wantSent(f.submit(Route{}), 2, 1)
}

func TestRefusingHomeGetsNoExtraTime(t *testing.T) {
	f := newFixture(t, distant)
	check := func(want time.Duration) {
		t.Helper()
		f.now = f.now.Add(3 * retry / 2)
		if got := f.submit(Route{}).RetryAt().Sub(f.now); got != want {
			t.Errorf("the retry is due after %v, want %v", got, want)
		}
	}
	for range 8 {
		f.NoteOverloaded(1, f.now)
		check(retry)
	}
	f.NoteOverloaded(2, f.now)
	check(retry + homeGrace)
}

// During a view change, each early copy sends r2 another Ping. If the results arrive while one is in flight, the client
// must not take r2 for silent, and move to r3, which it has never pinged, and which may be the dead leader.
func TestPingInFlightIsNoSilence(t *testing.T) {
	for name, inFlight := range map[string]bool{"control, answered": false, "in flight": true} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.links[2].silent = true
			f.call(2*ms, Executed)
			f.call(2*ms, Executed)
			first := f.submit(Route{})
			f.elapse(40 * ms)
			second := f.submit(Route{})
			f.elapse(40 * ms)
			f.wantSent(first, 1, 2) // and r2 has answered that Ping
			f.links[1].silent = inFlight
			for len(f.sent[second.Seq]) < 2 {
				f.elapse(ms)
			}
			f.now = f.now.Add(100 * time.Microsecond)
			f.finish(first, Executed)
			f.wantCurrent("0.1 ms after the second Ping to r2", 2)
		})
	}
}

// Dial may have waited for the cluster to start. That time must not stand for the latency after every later reset.
func TestSlowDialIsForgotten(t *testing.T) {
	f := newFixture(t)
	f.Expect(10 * time.Second)
	f.call(2*ms, Executed)
	f.ReturnHome()
	u := f.submit(Route{})
	f.elapse(400 * ms)
	f.wantSent(u, 1, 2)
}
