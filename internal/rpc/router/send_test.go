package router

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

func TestRetriesFollowTheLinksAndSlowDown(t *testing.T) {
	f := newFixture(t)
	u, order := f.submit(Route{Via: 3}), []group.ID{3, 4, 1, 2}
	for i := range 3 {
		f.elapse(retry<<i - ms)
		f.wantSent(u, order[:i+1]...)
		f.elapse(ms)
		f.wantSent(u, order[:i+2]...)
	}
}

func TestOnlyAHoldersRefusalCausesACopy(t *testing.T) {
	f := newFixture(t)
	u := f.submit(Route{})
	f.refuse(u, 2)
	f.wantSent(u, 1)
	f.refuse(u, 1)
	f.wantSent(u, 1, 3)
	f.Broadcast(u)
	f.wantSent(u, 1, 3, 2, 4)
}

func TestUpdateBecomesUrgentWhenAllLinksAreLost(t *testing.T) {
	f := newFixture(t)
	u := f.submit(Route{})
	for _, l := range f.links {
		l.down = true
	}
	f.LinkDown(u, 1, f.now)
	f.links[2].down, f.links[3].down = false, false
	f.LinkUp(u, f.now)
	f.links[1].down = false
	f.LinkUp(u, f.now)
	f.wantSent(u, 1, 3, 4)
}

func TestBackOffDoublesUpToItsLimit(t *testing.T) {
	f := newFixture(t, fixedRetry)
	u := f.submit(Route{})
	for _, want := range []time.Duration{retry / 4, retry / 2, retry, retry} {
		f.BackOff(u.Route, f.now)
		if got := u.RetryAt().Sub(f.now); got != want {
			t.Errorf("the pause is %v, want %v", got, want)
		}
	}
}

// 100 updates are late at home, and then one of them is executed.
func TestEarlyCopies(t *testing.T) {
	for name, x := range map[string]struct {
		silent, backlogged, overloaded, throttled bool
		want                                      int
	}{
		"slow home":       {want: copyBurst},
		"dead home":       {silent: true, want: 100},
		"backlogged home": {silent: true, backlogged: true, want: copyBurst},
		"overload":        {silent: true, overloaded: true},
		"throttle":        {silent: true, throttled: true},
	} {
		f := newFixture(t)
		f.links[home].silent, f.overloaded, f.throttled = x.silent, x.overloaded, x.throttled
		f.links[home].probe.SetBacklogged(x.backlogged)
		f.call(ms, Executed)
		for range 100 {
			f.submit(Route{})
		}
		f.elapse(120 * ms)
		f.finish(f.updates[0], Executed)
		f.elapse(10 * ms)
		if f.copied() != x.want {
			t.Errorf("%s: %d updates were copied, want %d", name, f.copied(), x.want)
		}
	}
}

func TestExecutedUpdatesPayForEarlyCopies(t *testing.T) {
	f := newFixture(t)
	for range 2 * copyBurst {
		f.submit(Route{})
	}
	f.elapse(300 * ms)
	for range 2*copyCost - 1 {
		f.call(0, Executed)
	}
	f.elapse(300 * ms)
	if f.copied() != copyBurst+1 {
		t.Errorf("%d updates were copied, want %d", f.copied(), copyBurst+1)
	}
}

// In a quiet cluster, the current replica pauses during every second update.
func TestRepeatedPausesKeepGettingEarlyCopies(t *testing.T) {
	f := newFixture(t)
	for pause := range 4 * copyBurst {
		f.call(ms, Executed)
		if u := f.call(60*ms, Executed); len(f.sent[u.Seq]) < 2 {
			t.Fatalf("in pause %d, the update went only to %v", pause+1, f.sent[u.Seq])
		}
		f.elapse(time.Second)
	}
}

func TestWaitShrinksAfterAMissWithoutFurtherUpdates(t *testing.T) {
	f := newFixture(t)
	f.call(ms, Executed)
	f.call(time.Second, Executed)
	f.now = f.now.Add(30 * time.Second)
	if u := f.call(60*ms, Executed); len(f.sent[u.Seq]) < 2 {
		t.Errorf("the late update went only to %v", f.sent[u.Seq])
	}
}

// The timer is set for three replicas that may be working on the update. All refuse it, and r1 is not connected.
func TestRetryComesSoonerOnceAllHaveRefused(t *testing.T) {
	f := newFixture(t, fixedRetry)
	u := f.submit(Route{})
	f.links[0].down = true
	f.LinkDown(u, 1, f.now)
	f.Broadcast(u)
	f.Send(u, f.now)
	for id := group.ID(2); id <= 4; id++ {
		f.refuse(u, id)
	}
	if got := u.RetryAt().Sub(f.now); got != retry/4 {
		t.Errorf("the next try is in %v, want %v", got, retry/4)
	}
}
